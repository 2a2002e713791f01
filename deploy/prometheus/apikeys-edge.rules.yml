# SPDX-License-Identifier: MPL-2.0
#
# Alerts for what verifies API keys at the edge: `apikeys gateway`, and servers on
# sdk/verifier with verifierprom. What to do about each stands in
# docs/how-to/monitor-with-prometheus.md, where the runbook_url leads.
#
# Their jobs are called apikeys-gateway and apikeys-verifier, as in prometheus.yml.

groups:
  - name: apikeys-edge
    rules:
      - alert: ApikeysEdgeDown
        expr: up{job=~"apikeys-(gateway|verifier).*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: A gateway or a server that verifies API keys has gone, or its metrics cannot be reached. A proxy that asks it refuses everybody.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgedown

      - alert: ApikeysEdgeNotReady
        expr: apikeys_verifier_ready == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} cannot verify API keys{{ with $labels.vault }} of Vault {{ . }}{{ end }}'
          description: It has never reached Vault, or not for longer than max_stale. Requests are answered 503.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgenotready

      - alert: ApikeysEdgeFeedLate
        expr: |
          apikeys_verifier_feed_age_seconds > 60
          and
          apikeys_verifier_ready == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has not heard from Vault{{ with $labels.vault }} {{ . }}{{ end }} for {{ $value | humanizeDuration }}'
          description: Known keys pass until max_stale is over, revoked ones among them. New keys are answered 503.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgefeedlate

      - alert: ApikeysEdgeUnavailable
        expr: |
          sum by (job, instance) (rate(apikeys_verifier_verifications_total{code="UNAVAILABLE"}[5m]))
            / sum by (job, instance) (rate(apikeys_verifier_verifications_total[5m]))
          > 0.01
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests at {{ $labels.instance }} are answered 503'
          description: Their keys are not cached, and Vault cannot be asked, is slow, or is asked about too many.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgeunavailable

      - alert: ApikeysEdgeRefusalsJumped
        expr: |
          (
            sum by (job) (rate(apikeys_verifier_verifications_total{code=~"COMPROMISED|REVOKED|DISABLED|RETIRED|EXPIRED|FORBIDDEN_SOURCE|INSUFFICIENT_SCOPE"}[10m]))
              / sum by (job) (rate(apikeys_verifier_verifications_total{code!="NOT_FOUND",code!="MALFORMED",code!="UNAVAILABLE"}[10m]))
            > 0.05
          )
          > 3 *
          (
            sum by (job) (rate(apikeys_verifier_verifications_total{code=~"COMPROMISED|REVOKED|DISABLED|RETIRED|EXPIRED|FORBIDDEN_SOURCE|INSUFFICIENT_SCOPE"}[1d] offset 10m))
              / sum by (job) (rate(apikeys_verifier_verifications_total{code!="NOT_FOUND",code!="MALFORMED",code!="UNAVAILABLE"}[1d] offset 10m))
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests with real keys at {{ $labels.job }} are refused'
          description: More than one in twenty, and three times as many as in the day before.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgerefusalsjumped

      - alert: ApikeysEdgeUseLost
        expr: increase(apikeys_verifier_lost_uses_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has lost counts of use'
          description: Vault does not know of all uses, so that old versions take longer to count as drained.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysedgeuselost

      - alert: ApikeysGatewayConfigRefused
        expr: apikeys_gateway_config_last_reload_successful == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot use its configuration'
          description: A file or a certificate has a fault. What was read before stays in force, until the next start fails.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysgatewayconfigrefused

      - alert: ApikeysGatewayLeaksRefused
        expr: increase(apikeys_gateway_leak_messages_total{result=~"unknown_key|unavailable"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has not taken a message about leaked keys'
          description: GitHub may have found a key that is still accepted. Either it signs with a key that the gateway does not know, or Vault could not take the report.
          runbook_url: https://github.com/vault-apikeys/vault-plugin-secrets-apikeys/blob/main/docs/how-to/monitor-with-prometheus.md#apikeysgatewayleaksrefused
