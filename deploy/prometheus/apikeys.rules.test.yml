# SPDX-License-Identifier: MPL-2.0
#
# Tests of the alerts: promtool test rules apikeys.rules.test.yml

rule_files:
  - apikeys.rules.yml

evaluation_interval: 1m

tests:
  - name: a quiet day raises nothing
    interval: 1m
    input_series:
      - series: apikeys_build_info{job="apikeys",instance="v",mount="m",version="v1",commit="c"}
        values: 1x1500
      - series: up{job="apikeys",instance="v",mount="m"}
        values: 1x1500
      - series: up{job="node",instance="other"}
        values: 0x1500
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="on_track"}
        values: 3x1500
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="stalled"}
        values: 0x1500
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="failed"}
        values: 0x1500
      - series: apikeys_tick_lag_seconds{job="apikeys",instance="v",mount="m"}
        values: 60x1500
      - series: apikeys_tick_last_success_timestamp_seconds{job="apikeys",instance="v",mount="m"}
        values: 0+60x1500
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="r",code="VALID"}
        values: 0+600x1500
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="r",code="RETIRED"}
        values: 0+6x1500
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="r",code="COMPROMISED"}
        values: 5x1500
      - series: apikeys_reported_refusals_total{job="apikeys",instance="v",mount="m",role="r",code="COMPROMISED"}
        values: 5x1500
      - series: apikeys_reported_refusals_total{job="apikeys",instance="v",mount="m",role="r",code="RETIRED"}
        values: 0+6x1500
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="",code="NOT_FOUND"}
        values: 0+30x1500
      - series: apikeys_outbox_depth{job="apikeys",instance="v",mount="m",hook="h"}
        values: 0 4 0 2 0x1496
      - series: apikeys_incidents{job="apikeys",instance="v",mount="m",state="decide"}
        values: 0x1500
      - series: apikeys_incidents{job="apikeys",instance="v",mount="m",state="waiting"}
        values: 1x1500
    alert_rule_test:
      - {eval_time: 1490m, alertname: ApikeysRolloverStalled}
      - {eval_time: 1490m, alertname: ApikeysRolloverAtRisk}
      - {eval_time: 1490m, alertname: ApikeysRolloverFailed}
      - {eval_time: 1490m, alertname: ApikeysRotationBlocked}
      - {eval_time: 1490m, alertname: ApikeysTickLate}
      - {eval_time: 1490m, alertname: ApikeysKeyDamaged}
      - {eval_time: 40m, alertname: ApikeysOutboxGrowing}
      - {eval_time: 1490m, alertname: ApikeysMetricsMissing}
      - {eval_time: 1490m, alertname: ApikeysMountMissing}
      - {eval_time: 1490m, alertname: ApikeysCompromisedKeyUsed}
      - {eval_time: 1490m, alertname: ApikeysRefusalsJumped}
      - {eval_time: 1490m, alertname: ApikeysUnknownKeysJumped}
      - {eval_time: 1490m, alertname: ApikeysIncidentUndecided}

  - name: a leak about which nobody has decided
    interval: 1m
    input_series:
      - series: apikeys_incidents{job="apikeys",instance="v",mount="m",state="decide"}
        values: 0x10 2x10 0x10
    alert_rule_test:
      - {eval_time: 9m, alertname: ApikeysIncidentUndecided}
      - eval_time: 12m
        alertname: ApikeysIncidentUndecided
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, state: decide}
            exp_annotations:
              summary: 2 incidents of m wait for a decision
              description: A key has leaked, and it is still accepted until somebody decides what to do.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysincidentundecided
      - {eval_time: 25m, alertname: ApikeysIncidentUndecided}

  - name: Vault is away while a leak waits for a decision and a rollover has failed
    interval: 1m
    input_series:
      - series: apikeys_build_info{job="apikeys",instance="v",mount="m"}
        values: 1x10 stale _x30
      - series: apikeys_incidents{job="apikeys",instance="v",mount="m",state="decide"}
        values: 1x10 stale _x30
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="failed"}
        values: 1x10 stale _x30
    alert_rule_test:
      - eval_time: 22m
        alertname: ApikeysIncidentUndecided
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, state: decide}
            exp_annotations:
              summary: 1 incidents of m wait for a decision
              description: A key has leaked, and it is still accepted until somebody decides what to do.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysincidentundecided
      - eval_time: 22m
        alertname: ApikeysRolloverFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m}
            exp_annotations:
              summary: Rollovers of m have failed
              description: Clients are refused with a version that was retired, or the new version was never used.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloverfailed
      - eval_time: 22m
        alertname: ApikeysMetricsMissing
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Nothing is known of the API keys engine
              description: No mount answers its metrics. Every other alert of this file is blind.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysmetricsmissing

  - name: rollovers that go wrong
    interval: 1m
    input_series:
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="stalled"}
        values: 2x60
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="at_risk"}
        values: 0x10 1x50
      - series: apikeys_transitions_total{job="apikeys",instance="v",mount="m",type="rollover.failed"}
        values: 0x20 1x40
      - series: apikeys_transitions_total{job="apikeys",instance="v",mount="m",type="rotation.blocked"}
        values: 3x20 4x40
    alert_rule_test:
      - {eval_time: 14m, alertname: ApikeysRolloverStalled}
      - eval_time: 15m
        alertname: ApikeysRolloverStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m, health: stalled}
            exp_annotations:
              summary: 2 rollovers of m have stalled
              description: More than half of an overlap is over, and the old version still carries most of the traffic.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloverstalled
      - {eval_time: 14m, alertname: ApikeysRolloverAtRisk}
      - eval_time: 17m
        alertname: ApikeysRolloverAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, health: at_risk}
            exp_annotations:
              summary: 1 rollovers of m will leave clients behind
              description: A source used the old version last, and its overlap is nearly over, or over.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloveratrisk
      - {eval_time: 20m, alertname: ApikeysRolloverFailed}
      - eval_time: 23m
        alertname: ApikeysRolloverFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m}
            exp_annotations:
              summary: Rollovers of m have failed
              description: Clients are refused with a version that was retired, or the new version was never used.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrolloverfailed
      - {eval_time: 20m, alertname: ApikeysRotationBlocked}
      - eval_time: 23m
        alertname: ApikeysRotationBlocked
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m}
            exp_annotations:
              summary: Scheduled rotations of m wait
              description: A key has as many accepted versions as its role allows, or a pending one, so that its rotation is put off.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrotationblocked

  - name: a rotation waits for hours, and a refused client switches
    interval: 1m
    input_series:
      - series: apikeys_rotations_blocked{job="apikeys",instance="v",mount="m"}
        values: 1x200 0x20
      - series: apikeys_rollovers{job="apikeys",instance="v",mount="m",health="failed"}
        values: 1x100 0x120
    alert_rule_test:
      - eval_time: 190m
        alertname: ApikeysRotationBlocked
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m}
            exp_annotations:
              summary: Scheduled rotations of m wait
              description: A key has as many accepted versions as its role allows, or a pending one, so that its rotation is put off.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrotationblocked
      - {eval_time: 205m, alertname: ApikeysRotationBlocked}
      - {eval_time: 120m, alertname: ApikeysRolloverFailed}

  - name: the periodic work is late, or has stopped
    interval: 1m
    input_series:
      - series: apikeys_tick_lag_seconds{job="apikeys",instance="late",mount="m"}
        values: 30 420x60
      - series: apikeys_tick_last_success_timestamp_seconds{job="apikeys",instance="stopped",mount="m"}
        values: 0+60x10 600x50
      - series: apikeys_tick_lag_seconds{job="apikeys",instance="stopped",mount="m"}
        values: 30x60
      - series: apikeys_tick_damaged_keys_total{job="apikeys",instance="late",mount="m"}
        values: 0x20 1x40
    alert_rule_test:
      - {eval_time: 3m, alertname: ApikeysTickLate}
      - eval_time: 10m
        alertname: ApikeysTickLate
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: late, mount: m}
            exp_annotations:
              summary: Due work of m is 7m 0s late
              description: Rotations and clean-up are late. Verification is not affected, because it enforces deadlines by itself.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysticklate
      - eval_time: 20m
        alertname: ApikeysTickLate
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: late, mount: m}
            exp_annotations:
              summary: Due work of m is 7m 0s late
              description: Rotations and clean-up are late. Verification is not affected, because it enforces deadlines by itself.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysticklate
          - exp_labels: {severity: critical, job: apikeys, instance: stopped, mount: m}
            exp_annotations:
              summary: Due work of m is 10m 0s late
              description: Rotations and clean-up are late. Verification is not affected, because it enforces deadlines by itself.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysticklate
      - eval_time: 25m
        alertname: ApikeysKeyDamaged
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: late, mount: m}
            exp_annotations:
              summary: Keys of m cannot be processed
              description: What is stored of a key that was due cannot be read. It is tried again every hour; the log names it.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyskeydamaged
      - eval_time: 12m
        alertname: ApikeysMetricsMissing
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Nothing is known of the API keys engine
              description: No mount answers its metrics. Every other alert of this file is blind.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysmetricsmissing

  - name: one of two mounts is lost, and a third was never there
    interval: 1m
    input_series:
      - series: apikeys_build_info{job="apikeys",instance="v",mount="stays",version="v1",commit="c"}
        values: 1x3000
      - series: apikeys_build_info{job="apikeys",instance="v",mount="goes",version="v1",commit="c"}
        values: 1x20 stale
      - series: up{job="apikeys",instance="v",mount="stays"}
        values: 1x3000
      - series: up{job="apikeys",instance="v",mount="goes"}
        values: 1x20 0x2980
      - series: up{job="apikeys",instance="v",mount="never"}
        values: 0x3000
    alert_rule_test:
      - {eval_time: 2990m, alertname: ApikeysMetricsMissing}
      - eval_time: 20m
        alertname: ApikeysMountMissing
        exp_alerts:
          - exp_labels: &never {severity: critical, job: apikeys, instance: v, mount: never}
            exp_annotations: &neverTold
              summary: Nothing is known of the API keys engine at never
              description: The mount does not answer its metrics. No other alert of this file can fire for it.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysmountmissing
      # It goes on for as long as the mount is scraped.
      - eval_time: 2990m
        alertname: ApikeysMountMissing
        exp_alerts:
          - exp_labels: *never
            exp_annotations: *neverTold
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: goes}
            exp_annotations:
              summary: Nothing is known of the API keys engine at goes
              description: The mount does not answer its metrics. No other alert of this file can fire for it.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysmountmissing

  - name: a receiver is away
    interval: 1m
    input_series:
      - series: apikeys_outbox_depth{job="apikeys",instance="v",mount="m",hook="away"}
        values: 5+1x90
      - series: apikeys_outbox_depth{job="apikeys",instance="v",mount="m",hook="catches-up"}
        values: 95-1x90
      - series: apikeys_outbox_depth{job="apikeys",instance="v",mount="m",hook="rare-events"}
        values: 0x5 1x90
    alert_rule_test:
      - eval_time: 60m
        alertname: ApikeysOutboxGrowing
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m, hook: rare-events}
            exp_annotations:
              summary: Webhook rare-events of m has 1 events waiting or more, for half an hour
              description: The receiver is away, slow, or refuses what it is sent.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysoutboxgrowing
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m, hook: away}
            exp_annotations:
              summary: Webhook away of m has 35 events waiting or more, for half an hour
              description: The receiver is away, slow, or refuses what it is sent.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysoutboxgrowing

  - name: a leaked key is used once, in a series that is there and in a new one
    interval: 1m
    input_series:
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="known",code="COMPROMISED"}
        values: 0x20 1x40
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="new",code="COMPROMISED"}
        values: _x40 1x20
      - series: apikeys_reported_refusals_total{job="apikeys",instance="v",mount="m",role="edge",code="COMPROMISED"}
        values: 0x65 500x40
      - series: apikeys_reported_refusals_total{job="apikeys",instance="v",mount="m",role="edge",code="RETIRED"}
        values: 0+10x100
      - series: apikeys_reported_refusals_total{job="apikeys",instance="v",mount="m",role="edge, new",code="COMPROMISED"}
        values: _x85 3x20
    alert_rule_test:
      - {eval_time: 19m, alertname: ApikeysCompromisedKeyUsed}
      - eval_time: 24m
        alertname: ApikeysCompromisedKeyUsed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, role: known}
            exp_annotations:
              summary: A compromised key of role known is being used
              description: Somebody presents a version that leaked. It is refused; whoever has it may have more.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyscompromisedkeyused
      - {eval_time: 38m, alertname: ApikeysCompromisedKeyUsed}
      - eval_time: 44m
        alertname: ApikeysCompromisedKeyUsed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, role: new}
            exp_annotations:
              summary: A compromised key of role new is being used
              description: Somebody presents a version that leaked. It is refused; whoever has it may have more.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyscompromisedkeyused
      - {eval_time: 58m, alertname: ApikeysCompromisedKeyUsed}
      - eval_time: 70m
        alertname: ApikeysCompromisedKeyUsed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, role: edge}
            exp_annotations:
              summary: A compromised key of role edge is being used
              description: Somebody presents a version that leaked. It is refused; whoever has it may have more.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyscompromisedkeyused
      - {eval_time: 82m, alertname: ApikeysCompromisedKeyUsed}
      - eval_time: 90m
        alertname: ApikeysCompromisedKeyUsed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, role: 'edge, new'}
            exp_annotations:
              summary: A compromised key of role edge, new is being used
              description: Somebody presents a version that leaked. It is refused; whoever has it may have more.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyscompromisedkeyused

  - name: a leaked key is used once before a restart, and once before the first scrape after it
    interval: 1m
    input_series:
      - series: apikeys_start_time_seconds{job="apikeys",instance="v",mount="m"}
        values: 0x39 2390x30
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="r",code="COMPROMISED"}
        values: 0x10 1x60
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="quiet",code="COMPROMISED"}
        values: 0x70
    alert_rule_test:
      - {eval_time: 38m, alertname: ApikeysCompromisedKeyUsed}
      - eval_time: 42m
        alertname: ApikeysCompromisedKeyUsed
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys, instance: v, mount: m, role: r}
            exp_annotations:
              summary: A compromised key of role r is being used
              description: Somebody presents a version that leaked. It is refused; whoever has it may have more.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeyscompromisedkeyused
      - {eval_time: 55m, alertname: ApikeysCompromisedKeyUsed}

  - name: clients are refused, and somebody guesses
    interval: 1m
    input_series:
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="r",code="VALID"}
        values: 0+600x1440 864000+300x60
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="r",code="RETIRED"}
        values: 0+6x1440 8640+300x60
      - series: apikeys_verifications_total{job="apikeys",instance="v",mount="m",role="",code="NOT_FOUND"}
        values: 0+6x1440 8640+600x60
    alert_rule_test:
      - {eval_time: 1439m, alertname: ApikeysRefusalsJumped}
      - eval_time: 1465m
        alertname: ApikeysRefusalsJumped
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m, role: r}
            exp_annotations:
              summary: 50% of the requests with keys of role r are refused
              description: More than one in twenty, and three times as many as in the day before. Only requests that present a real key are counted.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysrefusalsjumped
      - {eval_time: 1439m, alertname: ApikeysUnknownKeysJumped}
      - eval_time: 1465m
        alertname: ApikeysUnknownKeysJumped
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys, instance: v, mount: m}
            exp_annotations:
              summary: 10 unknown keys a second are presented to m
              description: Somebody guesses, or a client presents keys of another system.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysunknownkeysjumped
