# SPDX-License-Identifier: MPL-2.0
version: "2"

run:
  timeout: 20m
  tests: true

linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - gosec
    - govet
    - ineffassign
    - nolintlint
    - revive
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usetesting
  settings:
    depguard:
      rules:
        # The core has no Vault in it, and programs that embed the SDK must not
        # pull Vault's SDK in.
        pure:
          list-mode: lax
          files:
            - "**/backend/internal/keyring/**"
            - "**/backend/internal/schedule/**"
            - "**/sdk/**"
          # Vault's client is made for those who embed it.
          allow:
            - github.com/hashicorp/vault/api
          deny:
            - pkg: github.com/hashicorp/vault
              desc: keyring, schedule and sdk/ are free of Vault; see docs/explanation/design.md
        # The server is a tool of scripts/vault, never a dependency.
        server:
          list-mode: lax
          deny:
            - pkg: github.com/hashicorp/vault/vault
              desc: end-to-end tests run a real server (e2e/harness) instead of linking one
    errcheck:
      check-type-assertions: true
    exhaustive:
      # A default case is a decision about the rest.
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|Sleep|Tick|NewTimer|NewTicker)$
          pkg: ^time$
          msg: time is an argument or comes from the injected clock (backend/internal/clock)
        - pattern: ^(logical\.)?Storage\.(Get|Put|Delete|List|ListPage)$
          pkg: ^github\.com/hashicorp/vault/sdk/logical$
          msg: only backend/internal/store calls logical.Storage
        - pattern: ^logical\.(ScanView|CollectKeys|CollectKeysWithPrefix|ClearView|StorageEntryJSON)$
          pkg: ^github\.com/hashicorp/vault/sdk/logical$
          msg: only backend/internal/store calls logical.Storage
    govet:
      enable-all: true
      disable:
        - fieldalignment # readers come before bytes
        - shadow # `err :=` in an inner scope is how Go is written
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: false
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: defer
          arguments: [["loop", "method-call", "recover", "immediate-recover", "return"]]
        - name: dot-imports
        - name: duplicated-imports
        - name: early-return
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
        - name: if-return
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: time-equal
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: unused-parameter
        - name: var-declaration
        - name: waitgroup-by-value
    staticcheck:
      checks: ["all", "-ST1000", "-QF1001", "-QF1008"]
    usetesting:
      os-temp-dir: true
      context-background: true
      context-todo: true
  exclusions:
    generated: strict
    rules:
      # Only these packages get their time from a clock; elsewhere it is wiring.
      - linters: [forbidigo]
        text: injected clock
        path-except: ^backend/internal/(keyring|schedule|store|role|lifecycle|jobs)/
      # Only the backend has a storage. Its store is the one caller; tests look
      # into storage to prove what is in it.
      - linters: [forbidigo]
        text: logical.Storage
        path: ^backend/internal/store/|_test\.go$
      - linters: [forbidigo]
        text: injected clock
        path: _test\.go$
      # Tests and the harness run programs and read files whose names they made up,
      # and talk to servers that they have just started.
      - linters: [gosec]
        text: G(101|107|115|204|301|302|304|306|404|702|703|704)
        path: _test\.go$|^e2e/|^scripts/
      # Whoever runs a command names its files.
      - linters: [gosec]
        text: G703
        path: ^cmd/
      # What gosec finds by following values differs between runs.
      - linters: [nolintlint]
        text: is unused for linter "gosec"
      - linters: [errcheck]
        text: type assertion
        path: _test\.go$
      # A test's package comment would repeat its name.
      - linters: [revive]
        text: "package-comments|exported"
        path: _test\.go$

formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes:
        - github.com/vault-apikeys/vault-plugin-secrets-apikeys
