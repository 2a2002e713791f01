# SPDX-License-Identifier: MPL-2.0
#
# `make` alone prints what there is. A line `target: ## text` is its help.

SHELL         := bash
.SHELLFLAGS   := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS     += --no-print-directory
# One thing after the other, but for what a target runs with SIDE_BY_SIDE=1.
ifndef SIDE_BY_SIDE
.NOTPARALLEL:
endif

PLUGIN  := vault-plugin-secrets-apikeys
MODULE  := github.com/vault-apikeys/vault-plugin-secrets-apikeys
# The plugin catalogue wants a semantic version with a leading v. Without a tag
# the default of internal/version stays.
VERSION ?= $(shell git describe --tags --match 'v[0-9]*' --dirty 2>/dev/null)
COMMIT  ?= $(shell git rev-parse --short=12 HEAD 2>/dev/null)
LDFLAGS := -s -w \
	$(if $(VERSION),-X $(MODULE)/internal/version.Version=$(VERSION)) \
	$(if $(COMMIT),-X $(MODULE)/internal/version.Commit=$(COMMIT))
# Nothing of the checkout goes in but the version and the commit above.
GO_BUILD := CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '$(LDFLAGS)'
BIN      := bin

# Where `make install` puts the commands. DESTDIR goes before both.
PREFIX     ?= /usr/local
PLUGIN_DIR ?= $(PREFIX)/lib/vault/plugins

# What `make dist` builds for.
TARGETS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64

# The name of the image, and what it is built for: by default this machine's architecture.
IMAGE         ?= apikeys
ARCHITECTURES ?=

# Everything but the end-to-end tests, which need a server.
UNIT = $$(go list ./... | grep -v '^$(MODULE)/e2e')
# The race detector needs a C compiler. CI has one; without one, the tests run and say so.
RACE = $$(if command -v "$$(go env CC)" >/dev/null; then echo -race; else echo 'SKIP -race: no C compiler ($(shell go env CC))' >&2; fi)

# What the race detector makes take many minutes, or would measure itself: these
# run without it, and the rest with it.
NO_RACE := ^(TestPoliciesLeadToWhatTheDocsSay|TestEveryCrash(AtTheRoutes|OfTheFirstStart|OfACleanup)|TestOperationCountsDoNotGrow|TestPagesAgainstATwin|TestAFlushThatIsCutOffLosesOnlyWhatWasNotFlushed|TestWritesAreBoundedAt100000ActiveKeys|TestAMonthOf100000KeysIsBounded|TestAHitCostsLittleMoreThanItsHash)$$
# These run with it, in a small number for its sake, and without it in a large one.
BOTH := ^(TestTheMountBehavesAsItsModel|TestOneKeyIsLinearizable)$$

# Vault's own database engine as a plugin, which the tests of scale compare with.
PEER       := $(CURDIR)/dist/scale/database-engine
BUILD_PEER := cd scripts/vault && CGO_ENABLED=0 go build -trimpath -tags minimal -ldflags '-s -w' -o $(PEER) ./database-engine

TEST_FLAGS ?=
# `make test-all` vets all packages once. Each kind of build would do so again, with
# everything that they import.
NO_VET     := -vet=off
E2E_FLAGS  ?= -v -count=1 -p 1 -parallel 4 -timeout 25m
E2E        ?= ./e2e/...
# These mostly wait, for clocks and for servers that start, or need no server: they
# run beside the rest.
E2E_WAITING = ./e2e/scale ./e2e/demo ./e2e/harness ./e2e/release
# These need no server, and `make test` runs them.
EMBEDDED := ^(TestDocsTutorialOnTheEmbeddedEngine|TestTheDemoEndsWithNoRefusal)$$
TEST_E2E   = bin=$$(scripts/vault.sh) && set -x && \
	VAULT_BIN=$$bin APIKEYS_E2E_REQUIRE=1 DATABASE_ENGINE=$(PEER) go test $(NO_VET) $(E2E_FLAGS)
BENCH      ?= .
FUZZTIME   ?= 10s
CHECKS     ?= 2000
CHAOS_TIME ?= 40m
INCIDENT_KEYS ?= 20000
SCALE_KEYS ?= 1000000
MUTATE     ?= $(addprefix backend/internal/,keyring lifecycle store claim incident evidence usage) sdk/verifier
MUTANT_FLAGS ?=

.PHONY: help
help: ## Show this list
	@[ -t 1 ] && bold='\033[1m' plain='\033[0m' || bold='' plain=''; \
	awk -F ':.*## ' "/^[a-z0-9-]+:.*## / { printf \"  $$bold%-12s$$plain %s\n\", \$$1, \$$2 }" $(MAKEFILE_LIST)

.PHONY: demo
demo: ## See a key roll over without a refused request; on a real Vault: make demo REAL=1
	@scripts/demo/run.sh $(if $(REAL),-real)

# Vault's plugin catalogue refuses what differs from this.
.PHONY: version
version:
	@[[ '$(VERSION)' =~ ^(v(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}(-[0-9A-Za-z.-]+)?)?$$ ]] || \
		{ echo 'VERSION must be a semantic version with a leading v, such as v0.2.0, got "$(VERSION)"' >&2; exit 1; }

.PHONY: build
build: version ## Build the plugin, and the other commands, into bin/
	@mkdir -p $(BIN)
	$(GO_BUILD) -o $(BIN)/ ./cmd/...

.PHONY: install
install: version ## Install what build made: apikeys into PREFIX/bin, the plugin into PLUGIN_DIR
ifneq ($(origin PLUGIN_DIR),file)
	@[ -n '$(DESTDIR)' ] || [ -d '$(PLUGIN_DIR)' ] || \
		{ echo 'make install: the folder PLUGIN_DIR=$(PLUGIN_DIR) does not exist: give the plugin_directory of your Vault' >&2; exit 1; }
endif
	@[ -x bin/apikeys ] && [ -x bin/$(PLUGIN) ] $(if $(filter command,$(origin VERSION)),&& [[ $$(bin/$(PLUGIN) -version) == '$(VERSION) '* ]] )|| $(MAKE) build
	@DESTDIR='$(DESTDIR)' scripts/install.sh '$(PREFIX)/bin' '$(PLUGIN_DIR)'

.PHONY: dist
dist: version ## Make a release in dist/release/: archives, Debian packages, SBOMs, checksums
	@VERSION='$(VERSION)' scripts/dist.sh $(TARGETS)

.PHONY: sdks
sdks: version ## Only the packages of the SDKs, from the last commit, in dist/sdks/
	@rm -rf dist/sdks && mkdir -p dist/sdks
	@VERSION="$(or $(VERSION),v$$(node -p 'require("./sdk/typescript/package.json").version'))" scripts/sdks.sh dist/sdks && ls dist/sdks

.PHONY: image
image: version ## Build the container image IMAGE (apikeys); for both: make image ARCHITECTURES='amd64 arm64'
	@VERSION='$(VERSION)' COMMIT='$(COMMIT)' scripts/image.sh build '$(IMAGE)' $(ARCHITECTURES)

.PHONY: image-test
image-test: packages ## Build the image with buildah, and run the gateway and the plugin from it; as root
	APIKEYS_E2E_REQUIRE=1 go test $(NO_VET) -v -count=1 -timeout 10m ./e2e/image

.PHONY: dev
dev: ## Leave a dev Vault running with the engine at apikeys/, and say what to type next
	@scripts/dev.sh start

.PHONY: dev-reload
dev-reload: ## Build again and swap the plugin of the running dev Vault; its keys stay
	@scripts/dev.sh reload

.PHONY: dev-stop
dev-stop: ## Stop the dev Vault
	@scripts/dev.sh stop

# `make test` compiles everything once and keeps long tests short. With FULL=1, as in CI, it runs the unit tests at
# full length and with the race detector, and `make test-all` does not run them again.
.PHONY: test
test: test-packages $(if $(FULL),unit,test-short) ## Unit tests, with crashes, the tutorial and the SDKs: up to 10 minutes
	@$(MAKE) -j2 SIDE_BY_SIDE=1 embedded clients-test
	@echo 'PASS: make test'

.PHONY: test-all
test-all: packages fmt-check vet docs-check lint clients-lint $(if $(FULL),,unit) e2e vuln ## All else that CI does: linters, docs, full unit tests with the race detector, a real Vault, known vulnerabilities
	@echo 'PASS: make test-all'

# As root on Debian they install what is missing; else they name the packages.
.PHONY: packages test-packages
packages:
	@scripts/packages.sh
test-packages:
	@scripts/packages.sh test || echo 'The packages could not be installed: tests that need them say SKIP.' >&2

.PHONY: test-short
test-short: optional ## The inner loop: unit tests, with the long ones in a small size
	go test -short $(NO_VET) $(TEST_FLAGS) $(UNIT)

# `go test` does not show which tests it skips because one of these is missing.
.PHONY: optional
optional:
	@command -v curl >/dev/null || echo 'SKIP the commands that apikeys dev prints: there is no curl' >&2
	@command -v systemd-analyze >/dev/null || echo 'SKIP the units of deploy/systemd: there is no systemd-analyze' >&2

# The test of downgrades compiles these commits. A shallow clone does not have them.
RELEASED := 6949356b05b765e973c8c1bdf7099a313e278289 433cc90137779f34ee321d6a185ff9cdae9b8cb5 414e115a374b4d4b9a3d52c53afaf2e9e055dda3
.PHONY: released
released:
	@for commit in $(RELEASED); do \
		git cat-file -e $$commit:backend 2>/dev/null || git fetch --quiet --no-tags --depth=1 origin $$commit 2>/dev/null || \
			echo "SKIP the downgrade to $${commit:0:7}: this checkout does not have the commit, and it cannot be fetched from origin" >&2; \
	done

.PHONY: unit
unit: optional released ## Unit tests with the race detector
	@race=$(RACE); set -x; go test $$race $(NO_VET) -timeout 20m -skip '$(NO_RACE)' $(TEST_FLAGS) $(UNIT); \
		go test $(NO_VET) -timeout 15m -run '$(NO_RACE)|$(BOTH)' $(TEST_FLAGS) ./backend ./backend/internal/usage ./sdk/verifier

.PHONY: embedded
embedded:
	go test $(NO_VET) -timeout 5m -run '$(EMBEDDED)' ./e2e/docstest ./e2e/demo

.PHONY: clients
clients: clients-lint clients-test ## The SDKs for Python and TypeScript: lint, types, tests

.PHONY: clients-lint clients-test
clients-lint clients-test:
	@status=0; scripts/clients.sh $(@:clients-%=%) || status=$$?; [ $$status -eq 0 ] || [ $$status -eq 3 ]

# A server and a build of the peer are there before both lanes want them. What is
# asked for by E2E runs alone.
.PHONY: e2e
e2e: ## End-to-end tests on a real Vault; one of them: make e2e E2E_FLAGS='-v -run Name'
	$(BUILD_PEER)
	@scripts/vault.sh >/dev/null
ifeq ($(E2E),./e2e/...)
	@$(MAKE) -j2 SIDE_BY_SIDE=1 e2e-waiting e2e-rest
else
	@$(TEST_E2E) $(E2E)
endif

# The output of these comes in one piece, when they have ended.
.PHONY: e2e-waiting
e2e-waiting:
	@log=$$(mktemp); trap 'cat "$$log"; rm -f "$$log"' EXIT; { $(TEST_E2E) -skip '$(EMBEDDED)' $(E2E_WAITING); } >"$$log" 2>&1

.PHONY: e2e-rest
e2e-rest:
	@$(TEST_E2E) -skip '$(EMBEDDED)' $$(go list ./e2e/... | grep -vE "/(e2e/image|$$(tr ' ' '|' <<<'$(E2E_WAITING:./%=%)'))\$$")

.PHONY: fmt
fmt: ## Format the sources
	@"$$(scripts/tools.sh)/golangci-lint" fmt

.PHONY: fmt-check
fmt-check:
	@bad=$$(git ls-files --cached --others --exclude-standard '*.go' | xargs gofmt -l); \
	if [ -n "$$bad" ]; then echo "FAIL gofmt; run make fmt:"; echo "$$bad"; exit 1; fi; echo 'ok   gofmt'

.PHONY: vet
vet:
	go vet ./...

.PHONY: lint
lint: ## golangci-lint, after a check of its configuration; actionlint for the workflows
	@tools=$$(scripts/tools.sh) && set -x && "$$tools/golangci-lint" config verify && "$$tools/golangci-lint" run ./...
	@tools=$$(scripts/tools.sh workflows) && set -x && "$$tools/actionlint" -shellcheck= -pyflakes= .github/workflows/*.yml

.PHONY: vuln
vuln: ## govulncheck; says SKIP where its database is out of reach
	@scripts/vuln.sh

.PHONY: docs-check
docs-check: ## Links of the docs, licence headers, shell syntax
	@go run ./scripts/repocheck

.PHONY: bench
bench: ## Operation counts and throughput, beside their budgets
	@scripts/packages.sh bench
	go test -run '^$$' -bench '$(BENCH)' -benchmem $(UNIT)
	@bin=$$(scripts/vault.sh) && set -x && VAULT_BIN=$$bin APIKEYS_E2E_REQUIRE=1 go test -run '^$$' -bench '$(BENCH)' -timeout 2h $(E2E)

.PHONY: model
model: ## The tests against the reference model, of crashes and of concurrency, at length (CHECKS=2000)
	APIKEYS_MODEL=large go test -count=1 -timeout 2h -run 'TestTheMountBehavesAsItsModel|TestEveryCrash|TestOneKeyIsLinearizable|TestKeyBehavesAsItsTwin' \
		./backend ./backend/internal/keyring -rapid.checks=$(CHECKS)
	APIKEYS_MODEL=large go test -count=1 -timeout 2h -v -run 'Population|ALeakHasEnded' ./cmd/apikeys/internal/operator

.PHONY: mutants
mutants: ## Make small mistakes in the core, or in MUTATE=FOLDER, and print those that no test notices; goes on from dist/mutants; options: MUTANT_FLAGS=-h
	@tools=$$(scripts/tools.sh gremlins) && go run ./scripts/mutants -gremlins "$$tools/gremlins" $(MUTANT_FLAGS) $(MUTATE)

.PHONY: chaos
chaos: ## Torture a cluster for CHAOS_TIME (40m) and report into dist/chaos, as root for all faults; then kill leaders while INCIDENT_KEYS (20000) are replaced, restore as many, and cut off one of two regions for five minutes
	@bin=$$(scripts/vault.sh) && set -x && export VAULT_BIN=$$bin APIKEYS_E2E_REQUIRE=1 && CHAOS_TIME=$(CHAOS_TIME) CHAOS_REPORT=$(CURDIR)/dist/chaos \
		go test -v -count=1 -timeout 4h -run '^TestChaos$$' ./e2e/chaos && \
		INCIDENT_KEYS=$(INCIDENT_KEYS) RESTORE_KEYS=$(INCIDENT_KEYS) REGION_OUTAGE=300 go test -v -count=1 -timeout 2h -parallel 1 \
		-run '^(TestAnIncidentOutlivesItsLeaders|TestARestoredSnapshotIsRepaired|TestTwoRegions)$$' ./e2e

.PHONY: scale
scale: ## Measure SCALE_KEYS (1000000) keys and fewer, beside other engines, and report into dist/scale; takes hours
	@mkdir -p dist/scale
	SCALE_KEYS=$(SCALE_KEYS) SCALE_COUNTS=$(CURDIR)/dist/scale/counts.json go test -v -count=1 -timeout 4h -run '^TestOperationCountsDoNotGrow$$' ./backend
	$(BUILD_PEER)
	@bin=$$(scripts/vault.sh) && set -x && VAULT_BIN=$$bin APIKEYS_E2E_REQUIRE=1 SCALE_KEYS=$(SCALE_KEYS) SCALE_COUNTS=$(CURDIR)/dist/scale/counts.json \
		DATABASE_ENGINE=$(PEER) SCALE_REPORT=$(CURDIR)/dist/scale \
		go test -v -count=1 -timeout 12h -run '^TestScale$$' ./e2e/scale

.PHONY: fuzz
fuzz: ## Each fuzz test for FUZZTIME (10s)
	@scripts/fuzz.sh $(FUZZTIME)

.PHONY: vault
vault: ## Print the path of the Vault that is used, building it if need be
	@scripts/vault.sh

.PHONY: clean
clean: ## Remove what was built, but not the Vault and the linters in .cache/ (clean-all does)
	rm -rf bin dist coverage.out .cache/e2e-plugins sdk/python/build sdk/python/src/*.egg-info sdk/typescript/dist sdk/typescript/*.tgz

.PHONY: clean-all
clean-all: dev-stop clean
	rm -rf .cache sdk/typescript/node_modules scripts/clients/node_modules
