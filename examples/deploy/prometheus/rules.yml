# Use one scrape job for each cluster, with a name that starts with "quorate".
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot be scraped'

      - alert: QuorateNoLeader
        expr: quorate_raft_has_leader == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has no leader'

      - alert: QuorateFrequentElections
        expr: max by (job) (changes(quorate_raft_term[15m])) > 4
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The Raft term keeps changing; check disks and the network'

      - alert: QuorateStateDiverged
        expr: max by (job) (quorate_state_diverged) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The state of a voter differs from that of the majority'

      - alert: QuorateDataAtRisk
        expr: max by (job) (quorate_alerts_firing{rule="data_at_risk"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A voter lacks copies of volumes or other stored data; run quorate alert list'

      - alert: QuorateDiskFilling
        expr: predict_linear(quorate_disk_free_bytes[1h], 4 * 3600) < 0 or quorate_disk_full == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is full, or will be within four hours'

      - alert: QuorateCallsFailing
        expr: >-
          sum by (job, server) (rate(quorate_calls_total{outcome=~"not-sent|rejected|unknown"}[5m]))
          / sum by (job, server) (rate(quorate_calls_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Over 5% of the calls to {{ $labels.server }} are refused or get no response'

      # An error can be a caller's mistake, so this rule needs several of them, and no success at all. A result with
      # isError is a failure. Rates are estimates, so "no success" is "less than half of one".
      - alert: QuorateAllCallsFailing
        expr: >-
          sum by (job, server) (increase(quorate_calls_total{outcome=~"result|error"}[5m])) >= 5
          unless
          sum by (job, server) (
            increase(quorate_calls_total{outcome="result"}[5m])
            or -increase(quorate_tool_errors_total[5m])
          ) >= 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Every call to {{ $labels.server }} fails; run quorate call list --server {{ $labels.server }} --outcome failed'

      - alert: QuorateServerDown
        expr: >-
          max by (job, server) (quorate_server_serving) == 0
          or max by (job, server) (quorate_replica_healthy) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Server {{ $labels.server }} has no healthy replica; run quorate server show {{ $labels.server }}'

      - alert: QuorateReloadFailed
        expr: max by (job) (quorate_alerts_firing{rule="reload_failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The configuration file of a node is invalid or needs a restart; run quorate status'

      - alert: QuorateWarning
        expr: max by (job, rule) (quorate_alerts_firing{rule=~"backup_failed|server_calls_failing|high_latency|resource_exhaustion|run_stuck|run_failed|webhook_run_failed|delivery_lost|schedule_skipped|items_failed|keys_failed|compensation_failed|volume_full|volume_failing"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.rule }} is firing; run quorate alert list'

      - alert: QuorateWebhookFailing
        expr: sum by (job) (increase(quorate_alert_notifications_total{result="failed"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Alerts are not reaching the webhook'

      # A drop raises the counter only once, so this rule cannot wait for it to keep rising.
      - alert: QuorateWebhookDropping
        expr: sum by (job) (increase(quorate_alert_notifications_total{result="dropped"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'A notification was dropped; run quorate alert test and check alerts.webhook.format'

      - alert: QuorateCertificateExpiring
        expr: quorate_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The certificate of {{ $labels.instance }} expires within 14 days'
