# SPDX-License-Identifier: MPL-2.0
#
# Alerts for the API keys engine. What to do about each stands in
# docs/how-to/monitor-with-prometheus.md, where the runbook_url leads.
#
# Expressions keep the labels job, instance and mount, as prometheus.yml sets
# them. A counter that appears with its first count shows no increase, hence
# "unless last_over_time" where a single count matters. An alert about keys that
# leaked or failed must not look resolved while Vault is away: last_over_time keeps
# the last value until ApikeysMetricsMissing fires.

groups:
  - name: apikeys-rollovers
    rules:
      - alert: ApikeysRolloverStalled
        expr: apikeys_rollovers{health="stalled"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} rollovers of {{ $labels.mount }} have stalled'
          description: More than half of an overlap is over, and the old version still carries most of the traffic.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloverstalled

      - alert: ApikeysRolloverAtRisk
        expr: apikeys_rollovers{health="at_risk"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} rollovers of {{ $labels.mount }} will leave clients behind'
          description: A source used the old version last, and its overlap is nearly over, or over.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloveratrisk

      - alert: ApikeysRolloverFailed
        expr: |
          sum by (job, instance, mount) (last_over_time(apikeys_rollovers{health="failed"}[15m])) > 0
          or
          sum by (job, instance, mount) (increase(apikeys_transitions_total{type="rollover.failed"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'Rollovers of {{ $labels.mount }} have failed'
          description: Clients are refused with a version that was retired, or the new version was never used.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloverfailed

      - alert: ApikeysRotationBlocked
        expr: |
          sum by (job, instance, mount) (apikeys_rotations_blocked) > 0
          or
          sum by (job, instance, mount) (increase(apikeys_transitions_total{type="rotation.blocked"}[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Scheduled rotations of {{ $labels.mount }} wait'
          description: A key has as many accepted versions as its role allows, or a pending one, so that its rotation is put off.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrotationblocked

  - name: apikeys-engine
    rules:
      - alert: ApikeysTickLate
        expr: |
          apikeys_tick_lag_seconds > 300
          or
          time() - apikeys_tick_last_success_timestamp_seconds > 300
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'Due work of {{ $labels.mount }} is {{ $value | humanizeDuration }} late'
          description: Rotations and clean-up are late. Verification is not affected, because it enforces deadlines by itself.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysticklate

      - alert: ApikeysKeyDamaged
        expr: sum by (job, instance, mount) (increase(apikeys_tick_damaged_keys_total[2h])) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Keys of {{ $labels.mount }} cannot be processed'
          description: What is stored of a key that was due cannot be read. It is tried again every hour; the log names it.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyskeydamaged

      - alert: ApikeysOutboxGrowing
        expr: |
          min_over_time(apikeys_outbox_depth[30m]) > 0
          and
          delta(apikeys_outbox_depth[30m]) >= 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Webhook {{ $labels.hook }} of {{ $labels.mount }} has {{ $value }} events waiting or more, for half an hour'
          description: The receiver is away, slow, or refuses what it is sent.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysoutboxgrowing

      - alert: ApikeysMetricsMissing
        expr: absent(apikeys_build_info)
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: Nothing is known of the API keys engine
          description: No mount answers its metrics. Every other alert of this file is blind.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysmetricsmissing

      - alert: ApikeysMountMissing
        expr: up{mount!=""} unless on (job, instance, mount) apikeys_build_info
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'Nothing is known of the API keys engine at {{ $labels.mount }}'
          description: The mount does not answer its metrics. No other alert of this file can fire for it.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysmountmissing

  - name: apikeys-clients
    rules:
      - alert: ApikeysIncidentUndecided
        expr: last_over_time(apikeys_incidents{state="decide"}[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} incidents of {{ $labels.mount }} wait for a decision'
          description: A key has leaked, and it is still accepted until somebody decides what to do.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysincidentundecided

      - alert: ApikeysCompromisedKeyUsed
        expr: |
          sum by (job, instance, mount, role) (increase(apikeys_verifications_total{code="COMPROMISED"}[10m])) > 0
          or
          sum by (job, instance, mount, role) (
            apikeys_verifications_total{code="COMPROMISED"}
            unless last_over_time(apikeys_verifications_total{code="COMPROMISED"}[1d] offset 10m)
          ) > 0
          or
          sum by (job, instance, mount, role) (increase(apikeys_reported_refusals_total{code="COMPROMISED"}[10m])) > 0
          or
          sum by (job, instance, mount, role) (
            apikeys_reported_refusals_total{code="COMPROMISED"}
            unless last_over_time(apikeys_reported_refusals_total{code="COMPROMISED"}[1d] offset 10m)
          ) > 0
          or
          # A count from before the first scrape after a restart can equal the last one before it.
          sum by (job, instance, mount, role) (
            (apikeys_verifications_total{code="COMPROMISED"} > 0 or apikeys_reported_refusals_total{code="COMPROMISED"} > 0)
            and on (job, instance, mount) time() - apikeys_start_time_seconds < 600
          )
        labels:
          severity: critical
        annotations:
          summary: 'A compromised key of role {{ $labels.role }} is being used'
          description: Somebody presents a version that leaked. It is refused; whoever has it may have more.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyscompromisedkeyused

      - alert: ApikeysRefusalsJumped
        expr: |
          (
            sum by (job, instance, mount, role) (rate(apikeys_verifications_total{role!="",code!="VALID"}[10m]))
              / sum by (job, instance, mount, role) (rate(apikeys_verifications_total{role!=""}[10m]))
            > 0.05
          )
          > 3 *
          (
            sum by (job, instance, mount, role) (rate(apikeys_verifications_total{role!="",code!="VALID"}[1d] offset 10m))
              / sum by (job, instance, mount, role) (rate(apikeys_verifications_total{role!=""}[1d] offset 10m))
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests with keys of role {{ $labels.role }} are refused'
          description: More than one in twenty, and three times as many as in the day before. Only requests that present a real key are counted.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrefusalsjumped

      - alert: ApikeysUnknownKeysJumped
        expr: |
          sum by (job, instance, mount) (rate(apikeys_verifications_total{role=""}[10m])) > 1
          and
          sum by (job, instance, mount) (rate(apikeys_verifications_total{role=""}[10m]))
            > 5 * sum by (job, instance, mount) (rate(apikeys_verifications_total{role=""}[1d] offset 10m))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanize }} unknown keys a second are presented to {{ $labels.mount }}'
          description: Somebody guesses, or a client presents keys of another system.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysunknownkeysjumped
