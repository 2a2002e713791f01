#!/usr/bin/env bash
# SPDX-License-Identifier: MPL-2.0
#
#   scripts/image.sh build NAME [ARCHITECTURE...]   builds the image, for `make image`
#   scripts/image.sh files DIR ARCHITECTURE...      writes its files, for deploy/Containerfile
#
# The tool is CONTAINER_TOOL, or the first of docker, podman and buildah that works. With
# Go on this machine, the files are made here, and no base image is needed. VERSION and
# COMMIT are those of `make build`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

plugin=vault-plugin-secrets-apikeys

fail() {
	echo "make image: $*" >&2
	exit 1
}

# files DIR ARCHITECTURE... makes DIR/image/ARCHITECTURE, the root of each image, and the
# empty DIR/image/state. The programs are the same as those of `make dist`.
files() {
	local out=$1/image root certificates= file
	shift
	for file in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/cert.pem; do
		[ -n "$certificates" ] || [ ! -s "$file" ] || certificates=$file
	done
	[ -n "$certificates" ] || fail "this machine has no CA certificates: install the package ca-certificates"
	umask 022
	export LC_ALL=C GOOS=linux GOARCH GOFLAGS= GOAMD64=v1 GOARM64=v8.0 CGO_ENABLED=0
	mkdir -p "$out/state"
	for GOARCH in "$@"; do
		root=$out/$GOARCH
		mkdir -p "$root"/{etc/ssl/certs,example,tmp,usr/{local/bin,lib/vault/plugins,share/doc/apikeys}}
		make --no-print-directory build VERSION="${VERSION:-}" COMMIT="${COMMIT:-}" BIN="$root/usr/local/bin" >/dev/null
		mv "$root/usr/local/bin/$plugin" "$root/usr/lib/vault/plugins/"
		cp "$certificates" "$root/etc/ssl/certs/ca-certificates.crt"
		cp docs/how-to/examples/dev/* "$root/example/"
		cp LICENSE "$root/usr/share/doc/apikeys/"
		scripts/licences.sh apikeys "$plugin" >"$root/usr/share/doc/apikeys/THIRD-PARTY-LICENSES"
		echo 'apikeys:x:65532:65532::/var/lib/apikeys:' >"$root/etc/passwd"
		echo 'apikeys:x:65532:' >"$root/etc/group"
		chmod -R u=rwX,go=rX "$root"
		chmod 1777 "$root/tmp"
	done
}

build() {
	local name=$1 tool=${CONTAINER_TOOL:-} candidate platforms naming=--tag
	shift
	# The command docker may be there without an engine.
	for candidate in docker podman buildah; do
		[ -n "$tool" ] || ! "$candidate" info >/dev/null 2>&1 || tool=$candidate
	done
	[ -n "$tool" ] || fail "none of docker, podman and buildah works here: install one, or start Docker's engine"
	[ $# -gt 0 ] || set -- "$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')"
	platforms=$(printf 'linux/%s,' "$@")
	if [ $# -gt 1 ] && [ "${tool##*/}" != docker ]; then
		naming=--manifest # which would add to the images of an earlier build
		"$tool" manifest rm "$name" >/dev/null 2>&1 || "$tool" rmi "$name" >/dev/null 2>&1 || true
	fi
	local args=(--file deploy/Containerfile --platform "${platforms%,}" "$naming" "$name")
	args+=(--build-arg "VERSION=${VERSION:-}" --build-arg "COMMIT=${COMMIT:-}")
	if command -v go >/dev/null; then
		rm -rf dist/image
		(files "$PWD/dist/image" "$@")
		args+=(--build-context "build=$PWD/dist/image")
		[ "${tool##*/}" = docker ] || args+=(--pull=never)
	fi
	"$tool" build "${args[@]}" .
	echo "$tool has the image $name, for ${platforms%,}" >&2
}

case "${1:-}" in
build | files) "$@" ;;
*)
	sed -n 's/^# \{0,1\}//; 4,9p' "${BASH_SOURCE[0]}" >&2
	exit 2
	;;
esac
