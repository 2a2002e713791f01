#!/usr/bin/env bash
# SPDX-License-Identifier: MPL-2.0
#
# The SDKs for Python and TypeScript.
#
#   scripts/clients.sh lint         lint and check the types
#   scripts/clients.sh test         run the tests
#   scripts/clients.sh install DIR  build both packages and install them into DIR:
#                                   DIR/python for PYTHONPATH, DIR/node_modules
#
# It needs Node 20 with npm, and a Python 3.9 or later with pip, setuptools,
# requests and httpx; scripts/packages.sh installs them on Debian.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# A python3 that stands first on PATH need not be the one that has the libraries.
python=
for candidate in python3 /usr/bin/python3; do
	if command -v "$candidate" >/dev/null && "$candidate" -c 'import setuptools, requests, httpx' 2>/dev/null; then
		python=$candidate
		break
	fi
done
missing=()
[ -n "$python" ] || missing+=("Python with setuptools, requests and httpx (on Debian: python3-setuptools python3-requests python3-httpx)")
command -v npm >/dev/null || missing+=("Node with npm (on Debian: nodejs npm)")
if [ ${#missing[@]} -gt 0 ]; then
	printf 'SKIP the SDKs for Python and TypeScript: there is no %s\n' "${missing[@]}" >&2
	[ "${APIKEYS_E2E_REQUIRE:-}" = 1 ] && exit 1
	exit 3
fi
npm_flags=(--no-audit --no-fund --prefer-offline --loglevel=error)

build() {
	(cd sdk/typescript && npm ci "${npm_flags[@]}" >/dev/null && npm run --silent build)
}

case "${1:-}" in
lint)
	(cd sdk/typescript && npm ci "${npm_flags[@]}" >/dev/null && npm run --silent lint)
	if command -v flake8 >/dev/null; then
		(cd sdk/python && flake8 src tests)
	else
		echo 'SKIP flake8: it is not installed' >&2
	fi
	(cd scripts/clients && npm ci "${npm_flags[@]}" >/dev/null)
	scripts/clients/node_modules/.bin/pyright --project sdk/python --pythonpath "$(command -v "$python")"
	;;
test)
	tmp=$(mktemp -d)
	trap 'rm -rf "$tmp"' EXIT
	go build -o "$tmp/world" ./sdk/internal/world/serve
	export APIKEYS_WORLD=$tmp/world
	build
	(cd sdk/typescript && node --test --test-reporter=spec test/)
	cd sdk/python
	PYTHONPATH=src:tests "$python" -m unittest discover -b -s tests
	;;
install)
	dir=$(realpath "$2")
	mkdir -p "$dir/python"
	# The build leaves files beside its sources.
	cp -r sdk/python "$dir/source"
	"$python" -m pip install --quiet --no-index --no-build-isolation --no-deps --root-user-action=ignore \
		--target "$dir/python" "$dir/source"
	build
	package=$(cd sdk/typescript && npm pack --silent --pack-destination "$dir")
	(cd "$dir" && npm install "${npm_flags[@]}" --offline "./$package" >/dev/null)
	;;
*)
	sed -n 's/^# \{0,1\}//; 3,13p' "${BASH_SOURCE[0]}" >&2
	exit 2
	;;
esac
