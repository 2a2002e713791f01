#!/usr/bin/env bash
# SPDX-License-Identifier: MPL-2.0
#
#   scripts/licences.sh COMMAND...
#
# Prints the licences of all modules that are linked into these commands of cmd/, for
# the platform of GOOS and GOARCH. That of golang.org/x is the one of Go itself.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' "${@/#/./cmd/}" | sort -u |
	while read -r module version dir; do
		for file in "$dir"/{LICEN[CS]E,NOTICE,COPYING}*; do
			[ ! -f "$file" ] || printf '== %s %s: %s\n\n%s\n\n' "$module" "$version" "${file##*/}" "$(cat "$file")"
		done
	done
