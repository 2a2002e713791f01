# SPDX-License-Identifier: MPL-2.0
#
# Tests of the alerts: promtool test rules apikeys-edge.rules.test.yml

rule_files:
  - apikeys-edge.rules.yml

evaluation_interval: 1m

tests:
  - name: a quiet day, with a start of the gateway, raises nothing
    interval: 1m
    input_series:
      - series: up{job="apikeys-gateway",instance="g"}
        values: 1x1500
      - series: up{job="node",instance="other"}
        values: 0x1500
      - series: apikeys_verifier_ready{job="apikeys-gateway",instance="g"}
        values: 0 1x1500
      - series: apikeys_verifier_feed_age_seconds{job="apikeys-gateway",instance="g"}
        values: -1 1x1500
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="VALID"}
        values: 0+600x1500
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="RETIRED"}
        values: 0+6x1500
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="NOT_FOUND"}
        values: 0+6000x1500
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="UNAVAILABLE"}
        values: 3x1500
      - series: apikeys_verifier_lost_uses_total{job="apikeys-gateway",instance="g"}
        values: 7x1500
      - series: apikeys_gateway_config_last_reload_successful{job="apikeys-gateway",instance="g"}
        values: 1x1500
      - series: apikeys_gateway_leak_messages_total{job="apikeys-gateway",instance="g",result="taken"}
        values: 0+1x1500
      - series: apikeys_gateway_leak_messages_total{job="apikeys-gateway",instance="g",result="unknown_key"}
        values: 3x1500
    alert_rule_test:
      - {eval_time: 1490m, alertname: ApikeysEdgeDown}
      - {eval_time: 1490m, alertname: ApikeysEdgeNotReady}
      - {eval_time: 1490m, alertname: ApikeysEdgeFeedLate}
      - {eval_time: 1490m, alertname: ApikeysEdgeUnavailable}
      - {eval_time: 1490m, alertname: ApikeysEdgeRefusalsJumped}
      - {eval_time: 1490m, alertname: ApikeysEdgeUseLost}
      - {eval_time: 1490m, alertname: ApikeysGatewayConfigRefused}
      - {eval_time: 1490m, alertname: ApikeysGatewayLeaksRefused}
      - {eval_time: 1m, alertname: ApikeysEdgeNotReady}

  - name: a gateway never reaches Vault, and another one loses it
    interval: 1m
    input_series:
      - series: apikeys_verifier_ready{job="apikeys-gateway",instance="never"}
        values: 0x60
      - series: apikeys_verifier_feed_age_seconds{job="apikeys-gateway",instance="never"}
        values: -1x60
      - series: apikeys_verifier_ready{job="apikeys-gateway",instance="loses",vault="us"}
        values: 1x19 0x40
      - series: apikeys_verifier_feed_age_seconds{job="apikeys-gateway",instance="loses",vault="us"}
        values: 1x9 0+60x50
    alert_rule_test:
      - eval_time: 5m
        alertname: ApikeysEdgeNotReady
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys-gateway, instance: never}
            exp_annotations:
              summary: never cannot verify API keys
              description: It has never reached Vault, or not for longer than max_stale. Requests are answered 503.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgenotready
      - {eval_time: 11m, alertname: ApikeysEdgeFeedLate}
      - eval_time: 15m
        alertname: ApikeysEdgeFeedLate
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys-gateway, instance: loses, vault: us}
            exp_annotations:
              summary: loses has not heard from Vault us for 5m 0s
              description: Known keys pass until max_stale is over, revoked ones among them. New keys are answered 503.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgefeedlate
      - {eval_time: 25m, alertname: ApikeysEdgeFeedLate}
      - eval_time: 25m
        alertname: ApikeysEdgeNotReady
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys-gateway, instance: loses, vault: us}
            exp_annotations:
              summary: loses cannot verify API keys of Vault us
              description: It has never reached Vault, or not for longer than max_stale. Requests are answered 503.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgenotready
          - exp_labels: {severity: critical, job: apikeys-gateway, instance: never}
            exp_annotations:
              summary: never cannot verify API keys
              description: It has never reached Vault, or not for longer than max_stale. Requests are answered 503.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgenotready

  - name: a gateway and a server are gone
    interval: 1m
    input_series:
      - series: up{job="apikeys-gateway",instance="g"}
        values: 1x9 0x50
      - series: up{job="apikeys-verifier",instance="orders-1"}
        values: 1x9 0x50
      - series: apikeys_gateway_config_last_reload_successful{job="apikeys-gateway",instance="old"}
        values: 1x9 0x50
      - series: apikeys_verifier_lost_uses_total{job="apikeys-verifier",instance="orders-1"}
        values: 0x19 5x40
    alert_rule_test:
      - {eval_time: 11m, alertname: ApikeysEdgeDown}
      - eval_time: 12m
        alertname: ApikeysEdgeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: apikeys-gateway, instance: g}
            exp_annotations:
              summary: g does not answer
              description: A gateway or a server that verifies API keys has gone, or its metrics cannot be reached. A proxy that asks it refuses everybody.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgedown
          - exp_labels: {severity: critical, job: apikeys-verifier, instance: orders-1}
            exp_annotations:
              summary: orders-1 does not answer
              description: A gateway or a server that verifies API keys has gone, or its metrics cannot be reached. A proxy that asks it refuses everybody.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgedown
      - {eval_time: 14m, alertname: ApikeysGatewayConfigRefused}
      - eval_time: 15m
        alertname: ApikeysGatewayConfigRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys-gateway, instance: old}
            exp_annotations:
              summary: old cannot use its configuration
              description: A file or a certificate has a fault. What was read before stays in force, until the next start fails.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysgatewayconfigrefused
      - {eval_time: 19m, alertname: ApikeysEdgeUseLost}
      - eval_time: 22m
        alertname: ApikeysEdgeUseLost
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys-verifier, instance: orders-1}
            exp_annotations:
              summary: orders-1 has lost counts of use
              description: Vault does not know of all uses, so that old versions take longer to count as drained.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgeuselost

  - name: clients are refused, and others cannot be judged
    interval: 1m
    input_series:
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="VALID"}
        values: 0+600x1440 864000+300x60
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="RETIRED"}
        values: 0+6x1440 8640+300x60
      - series: apikeys_verifier_verifications_total{job="apikeys-gateway",instance="g",code="UNAVAILABLE"}
        values: 0x1440 0+600x60
    alert_rule_test:
      - {eval_time: 1439m, alertname: ApikeysEdgeRefusalsJumped}
      - eval_time: 1465m
        alertname: ApikeysEdgeRefusalsJumped
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys-gateway}
            exp_annotations:
              summary: 50% of the requests with real keys at apikeys-gateway are refused
              description: More than one in twenty, and three times as many as in the day before.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgerefusalsjumped
      - {eval_time: 1439m, alertname: ApikeysEdgeUnavailable}
      - eval_time: 1465m
        alertname: ApikeysEdgeUnavailable
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys-gateway, instance: g}
            exp_annotations:
              summary: 50% of the requests at g are answered 503
              description: Their keys are not cached, and Vault cannot be asked, is slow, or is asked about too many.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgeunavailable

  - name: GitHub signs with a new key once
    interval: 1m
    input_series:
      - series: apikeys_gateway_leak_messages_total{job="apikeys-gateway",instance="g",result="unknown_key"}
        values: 0x9 1x120
    alert_rule_test:
      - {eval_time: 8m, alertname: ApikeysGatewayLeaksRefused}
      - eval_time: 12m
        alertname: ApikeysGatewayLeaksRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: apikeys-gateway, instance: g, result: unknown_key}
            exp_annotations:
              summary: g has not taken a message about leaked keys
              description: GitHub may have found a key that is still accepted. Either it signs with a key that the gateway does not know, or Vault could not take the report.
              runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysgatewayleaksrefused
      - {eval_time: 90m, alertname: ApikeysGatewayLeaksRefused}
