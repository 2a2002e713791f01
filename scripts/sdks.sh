#!/usr/bin/env bash
# SPDX-License-Identifier: MPL-2.0
#
#   VERSION=v0.2.0 scripts/sdks.sh DIR
#
# Makes the packages of the SDKs for Go, Python and TypeScript in DIR, from the commit
# that is checked out. The same commit and version give the same files.
#
# It needs Node 20 with npm, and a Python 3.9 or later with pip, setuptools and wheel.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

out=$(realpath "$1")
number=${VERSION#v}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC
umask 022

name=apikeys-sdk-go-$number
git -c tar.umask=0022 -c 'tar.tar.gz.command=gzip -cn' archive --format=tar.gz --prefix="$name/" \
	-o "$out/$name.tar.gz" HEAD LICENSE go.mod go.sum internal/claimlink internal/loop internal/peeraddr sdk ':!sdk/python' ':!sdk/typescript'

# A build leaves files beside its sources.
git -c tar.umask=0022 archive HEAD sdk/python sdk/typescript | tar -x -C "$work"
# The packages do not have the pages that their READMEs link to.
sed -i "s|](\.\./\.\./|](https://$(sed -n 's/^module //p' go.mod)/blob/$(git rev-parse HEAD)/|g" "$work"/sdk/{python,typescript}/README.md
# To Python, a build between two releases or with changes is a local version.
sed -i "s/^version = .*/version = \"$(sed -E 's/-([0-9]+-g[0-9a-f]+(-dirty)?|dirty)$/+\1/' <<<"$number")\"/" "$work/sdk/python/pyproject.toml"
python=python3
python3 -c 'import setuptools, wheel' 2>/dev/null || python=/usr/bin/python3
"$python" -m pip wheel --quiet --no-index --no-build-isolation --no-deps --no-cache-dir --wheel-dir "$out" "$work/sdk/python"

cd "$work/sdk/typescript"
npm ci --no-audit --no-fund --prefer-offline --loglevel=error >/dev/null
npm version --no-git-tag-version --allow-same-version "$number" >/dev/null
npm pack --silent --pack-destination "$out" >/dev/null
