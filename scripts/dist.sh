#!/usr/bin/env bash
# SPDX-License-Identifier: MPL-2.0
#
#   VERSION=v0.2.0 scripts/dist.sh linux/amd64 windows/amd64 ...
#
# Makes a release in dist/release/, for `make dist`: for each command and platform an
# archive and an SBOM (CycloneDX), for Linux also a Debian package; the packages of the
# SDKs for Go, Python and TypeScript; and the SHA256SUMS of all files.
#
# The same commit, version and Go give the same files, byte for byte, wherever and
# whenever they are made: times are that of the commit, files belong to root, and
# nothing of the machine or its environment goes in.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

plugin=vault-plugin-secrets-apikeys
out=$PWD/dist/release
work=$PWD/dist/work

fail() {
	echo "make dist: $*" >&2
	exit 1
}

[ -n "${VERSION:-}" ] || fail "VERSION is required, for example: make dist VERSION=v0.2.0"
git rev-parse -q --verify HEAD >/dev/null || fail "this is no git checkout, from whose commit the files take their time"
for tool in dpkg-deb gzip sha256sum; do
	command -v "$tool" >/dev/null || fail "there is no $tool; a release is made on Debian or another Linux that has it"
done
[ -z "$(git status --porcelain)" ] || echo "make dist: there are changes that are not committed: nobody else can make these files" >&2

tools=$(scripts/tools.sh release)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC GOFLAGS= GOAMD64=v1 GOARM64=v8.0 CGO_ENABLED=0
umask 022
rm -rf "$out" "$work"
mkdir -p "$out" "$work"

# archive FORMAT NAME FILE... packs the files into a folder of that name. git
# gives them the time of the commit and no owner.
archive() {
	local format=$1 name=$2
	shift 2
	git -c tar.umask=0022 -c 'tar.tar.gz.command=gzip -cn' archive --format="$format" --prefix="$name/" \
		"${@/#/--add-file=}" -o "$out/$name.$format" HEAD LICENSE
}

# package FOLDER NAME ARCHITECTURE makes a Debian package of a folder that has
# its files, by the control file and scripts of deploy/debian/.
package() {
	local root=$work/package control=deploy/debian/$1 version size file
	# A build between two releases is later than the one, a release candidate earlier than the other.
	version=$(sed -E 's/^v//; s/-([0-9]+)-g([0-9a-f]+)/+\1.g\2/; s/-/~/; s/-/./g' <<<"$VERSION")
	size=$(find "$root" -type f -printf '%s\n' | awk '{ kib += int(($1 + 1023) / 1024) } END { print kib }')
	mkdir "$root/DEBIAN"
	sed -e "s/@NAME@/$2/; s/@VERSION@/$version/; s/@ARCHITECTURE@/$3/; s/@SIZE@/$size/" "$control/control" >"$root/DEBIAN/control"
	for file in "$control"/*; do
		case ${file##*/} in
		control) ;;
		conffiles) install -m 0644 "$file" "$root/DEBIAN/" ;;
		*) install -m 0755 "$file" "$root/DEBIAN/" ;;
		esac
	done
	dpkg-deb --root-owner-group -Zgzip --build "$root" "$out/$2_${version}_$3.deb" >/dev/null
	rm -rf "$root"
}

# packages BIN ARCHITECTURE makes those of both commands, from the folder where
# they were built.
packages() {
	local bin=$1 root=$work/package unit versioned=$plugin-${VERSION#v}
	versioned=${versioned,,} # a package's name has no capitals
	install -D -m 0755 "$bin/apikeys" "$root/usr/bin/apikeys"
	for unit in apikeys-gateway.service apikeys-gateway.socket; do
		install -D -m 0644 "deploy/systemd/$unit" "$root/usr/lib/systemd/system/$unit"
		sed -i -e 's#/etc/systemd/system/#/usr/lib/systemd/system/#; s#/usr/local/bin/#/usr/bin/#' "$root/usr/lib/systemd/system/$unit"
	done
	install -D -m 0644 deploy/systemd/apikeys.sysusers "$root/usr/lib/sysusers.d/apikeys.conf"
	install -D -m 0644 docs/how-to/gateway/gateway.hcl "$root/etc/apikeys/gateway.hcl"
	install -D -m 0644 /dev/stdin "$root/usr/share/bash-completion/completions/apikeys" <<<'complete -C /usr/bin/apikeys apikeys'
	install -D -m 0644 LICENSE "$root/usr/share/doc/apikeys/copyright"
	install -m 0644 "$bin/apikeys.d/THIRD-PARTY-LICENSES" "$root/usr/share/doc/apikeys/"
	package apikeys apikeys "$2"

	# Its name has the version, so that an upgrade leaves the file that Vault runs.
	install -D -m 0755 "$bin/$plugin" "$root/usr/lib/vault/plugins/$plugin-$VERSION"
	install -D -m 0644 LICENSE "$root/usr/share/doc/$versioned/copyright"
	install -m 0644 "$bin/$plugin.d/THIRD-PARTY-LICENSES" "$root/usr/share/doc/$versioned/"
	package plugin "$versioned" "$2"
}

if command -v npm >/dev/null && command -v python3 >/dev/null; then
	echo "SDKs ..." >&2
	scripts/sdks.sh "$out"
else
	echo "SKIP the packages of the SDKs: they need Node with npm, and Python with setuptools and wheel" >&2
fi
for target in "$@"; do
	export GOOS=${target%/*} GOARCH=${target#*/}
	format=tar.gz suffix=
	[ "$GOOS" != windows ] || format=zip suffix=.exe
	bin=$work/$GOOS-$GOARCH
	echo "$target ..." >&2
	make --no-print-directory build VERSION="$VERSION" BIN="$bin" >/dev/null
	for command in apikeys "$plugin"; do
		name=${command}_${VERSION#v}_${GOOS}_$GOARCH
		mkdir "$bin/$command.d"
		scripts/licences.sh "$command" >"$bin/$command.d/THIRD-PARTY-LICENSES"
		archive "$format" "$name" "$bin/$command$suffix" "$bin/$command.d/THIRD-PARTY-LICENSES"
		"$tools/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "$VERSION" -output "$out/$name.cdx.json" "$bin/$command$suffix" 2>/dev/null
	done
	[ "$GOOS" != linux ] || packages "$bin" "${GOARCH/#386/i386}" # as Debian calls it
done
(cd "$out" && sha256sum -- * >"$work/SHA256SUMS")
mv "$work/SHA256SUMS" "$out/"
rm -rf "$work"
echo "$out: $(ls "$out" | wc -l) files" >&2
