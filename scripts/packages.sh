#!/usr/bin/env bash
# SPDX-License-Identifier: MPL-2.0
#
#   scripts/packages.sh test    what `make test` needs
#   scripts/packages.sh         also that of `make test-all` and `make image-test`
#   scripts/packages.sh bench   also the peers of `make bench`
#
# Installs the programs that tests are run against, where they are missing: as
# root on a Debian machine. Elsewhere it names the packages.
set -euo pipefail

missing=()
# finish installs what is missing, or names it, and exits.
finish() {
	[ ${#missing[@]} -gt 0 ] || exit 0
	if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
		echo "Some tests will say SKIP or fail. On Debian, this installs what they need: sudo apt-get install ${missing[*]}" >&2
		exit 0
	fi
	echo "Installing ${missing[*]} ..." >&2
	export DEBIAN_FRONTEND=noninteractive
	apt-get -qq update
	apt-get -qq install -y --no-install-recommends "${missing[@]}"
	exit 0
}

command -v make >/dev/null || missing+=(make)
command -v git >/dev/null || missing+=(git)
command -v cc >/dev/null || missing+=(gcc libc6-dev)
command -v curl >/dev/null || missing+=(curl)
command -v npm >/dev/null || missing+=(nodejs npm)
command -v python3 >/dev/null || missing+=(python3)
# systemd checks the units; a container has it without running it.
command -v systemd-analyze >/dev/null || missing+=(systemd)
if [ "${1:-}" = test ]; then
	# The SDK for Python is tried with the libraries that people send requests with.
	imports='import setuptools, requests, httpx, trio'
	python3 -c "$imports" 2>/dev/null || /usr/bin/python3 -c "$imports" 2>/dev/null ||
		missing+=(python3-setuptools python3-requests python3-httpx python3-trio)
	finish
fi

# Terraform applies its example with the Vault provider, which Debian does not have.
providers=${APIKEYS_CACHE:-$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/.cache}/terraform
if ! command -v terraform >/dev/null; then
	echo "SKIP applying the example for Terraform: there is no terraform" >&2
elif [ ! -d "${TERRAFORM_PROVIDERS:-$providers/plugins}" ]; then
	timeout 180 micromamba create -q -y -p "$providers" -c conda-forge 'terraform-provider-vault>=5.8' >/dev/null ||
		echo "SKIP applying the example for Terraform: its Vault provider needs micromamba and conda-forge, or TERRAFORM_PROVIDERS" >&2
fi
command -v flock >/dev/null || missing+=(util-linux)
# The metrics are scraped, and the alert rules checked, by the real ones.
command -v promtool >/dev/null || missing+=(prometheus)
# Chaos gives each node a network and a disk of its own.
command -v ip >/dev/null || missing+=(iproute2)
command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
# Scheduled rotation is compared with that of PostgreSQL's passwords.
compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || command -v initdb >/dev/null || missing+=(postgresql)
# The playbook for a restored snapshot reads the audit log.
command -v jq >/dev/null || missing+=(jq)
# The SDK for Python is built as a package, and tried with the libraries that people send requests with.
/usr/bin/python3 -c 'import setuptools, pip, wheel, ensurepip, requests, httpx, trio' 2>/dev/null ||
	missing+=(python3-setuptools python3-pip python3-wheel python3-venv python3-requests python3-httpx python3-trio)
# Its middleware runs in the real frameworks.
/usr/bin/python3 -c 'import django, fastapi, flask, gunicorn, pytest, uvicorn, wsproto' 2>/dev/null ||
	missing+=(python3-django python3-fastapi python3-flask python3-gunicorn python3-pytest python3-uvicorn python3-wsproto)
command -v flake8 >/dev/null || missing+=(flake8)
# The gateway stands behind the real proxies.
command -v nginx >/dev/null || missing+=(nginx)
[ -e /usr/lib/nginx/modules/ngx_http_lua_module.so ] || missing+=(libnginx-mod-http-lua)
command -v caddy >/dev/null || missing+=(caddy)
command -v haproxy >/dev/null || missing+=(haproxy)
# A page in a browser uses the API through them.
command -v chromium >/dev/null || missing+=(chromium)
command -v chromedriver >/dev/null || missing+=(chromium-driver)
# It builds and runs the image without an engine.
command -v buildah >/dev/null || missing+=(buildah ca-certificates)
# `make bench` loads nginx with it.
command -v wrk >/dev/null || missing+=(wrk)
if [ "${1:-}" = bench ]; then
	# The gateway is compared with Lua and Redis in nginx.
	command -v redis-server >/dev/null || missing+=(redis-server)
	[ -e /usr/share/lua/5.1/nginx/redis.lua ] || missing+=(lua-nginx-redis)
fi
finish
