# promtool test rules rules.test.yml
rule_files: [rules.yml]

tests:
  - name: every rule fires on a failing cluster
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="n1"}
        values: 0+0x30
      - series: quorate_raft_has_leader{job="quorate",instance="n1"}
        values: 0+0x30
      - series: quorate_raft_term{job="quorate",instance="n1"}
        values: 1+1x30
      - series: quorate_state_diverged{job="quorate",instance="n1"}
        values: 1+0x30
      - series: quorate_disk_free_bytes{job="quorate",instance="n1"}
        values: 1000-10x30
      - series: quorate_calls_total{job="quorate",instance="n1",server="sql",outcome="rejected"}
        values: 0+10x30
      - series: quorate_calls_total{job="quorate",instance="n1",server="sql",outcome="result"}
        values: 0+90x30
      - series: quorate_tool_errors_total{job="quorate",instance="n1",server="sql"}
        values: 0+90x30
      - series: quorate_server_serving{job="quorate",instance="n1",server="sql"}
        values: 0+0x30
      - series: quorate_alerts_firing{job="quorate",instance="n1",rule="run_stuck"}
        values: 1+0x30
      - series: quorate_alerts_firing{job="quorate",instance="n1",rule="data_at_risk"}
        values: 1+0x30
      - series: quorate_alerts_firing{job="quorate",instance="n1",rule="reload_failed"}
        values: 1+0x30
      - series: quorate_alert_notifications_total{job="quorate",instance="n1",result="failed"}
        values: 0+1x30
      - series: quorate_alert_notifications_total{job="quorate",instance="n1",result="dropped"}
        values: 0+0x5 1+0x24
      - series: quorate_tls_certificate_expiry_timestamp_seconds{job="quorate",instance="n1"}
        values: 86400+0x30
    alert_rule_test:
      - alertname: QuorateServerDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: quorate, server: sql, severity: critical }
            exp_annotations:
              summary: Server sql has no healthy replica; run quorate server show sql
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="QuorateNodeDown"}', value: 1 }
          - { labels: '{alertname="QuorateNoLeader"}', value: 1 }
          - { labels: '{alertname="QuorateFrequentElections"}', value: 1 }
          - { labels: '{alertname="QuorateStateDiverged"}', value: 1 }
          - { labels: '{alertname="QuorateDiskFilling"}', value: 1 }
          - { labels: '{alertname="QuorateCallsFailing"}', value: 1 }
          - { labels: '{alertname="QuorateAllCallsFailing"}', value: 1 }
          - { labels: '{alertname="QuorateServerDown"}', value: 1 }
          - { labels: '{alertname="QuorateDataAtRisk"}', value: 1 }
          - { labels: '{alertname="QuorateReloadFailed"}', value: 1 }
          - { labels: '{alertname="QuorateWarning"}', value: 1 }
          - { labels: '{alertname="QuorateWebhookFailing"}', value: 1 }
          - { labels: '{alertname="QuorateWebhookDropping"}', value: 1 }
          - { labels: '{alertname="QuorateCertificateExpiring"}', value: 1 }

  - name: no rule fires on a healthy cluster
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="n1"}
        values: 1+0x30
      - series: quorate_raft_has_leader{job="quorate",instance="n1"}
        values: 1+0x30
      - series: quorate_raft_term{job="quorate",instance="n1"}
        values: 3+0x30
      - series: quorate_state_diverged{job="quorate",instance="n1"}
        values: 0+0x30
      - series: quorate_disk_free_bytes{job="quorate",instance="n1"}
        values: 1000+0x30
      - series: quorate_calls_total{job="quorate",instance="n1",server="sql",outcome="unknown"}
        values: 0+1x30
      - series: quorate_calls_total{job="quorate",instance="n1",server="sql",outcome="result"}
        values: 0+99x30
      - series: quorate_server_serving{job="quorate",instance="n1",server="sql"}
        values: 1+0x30
      - series: quorate_alerts_firing{job="quorate",instance="n1",rule="run_stuck"}
        values: 0+0x30
      - series: quorate_alerts_firing{job="quorate",instance="n1",rule="data_at_risk"}
        values: 0+0x30
      - series: quorate_alerts_firing{job="quorate",instance="n1",rule="reload_failed"}
        values: 0+0x30
      - series: quorate_alert_notifications_total{job="quorate",instance="n1",result="failed"}
        values: 2+0x30
      - series: quorate_tls_certificate_expiry_timestamp_seconds{job="quorate",instance="n1"}
        values: 9000000+0x30
    promql_expr_test:
      - expr: ALERTS
        eval_time: 20m
        exp_samples: []

  - name: only a server without any success fails all its calls
    interval: 1m
    input_series:
      # Every result has isError, after earlier successes. From minute 21 on, calls succeed again.
      - series: quorate_calls_total{job="quorate",instance="n1",server="tool-errors",outcome="result"}
        values: 100+10x30
      - series: quorate_tool_errors_total{job="quorate",instance="n1",server="tool-errors"}
        values: 0+10x20 200+0x9
      # Every call gets a JSON-RPC error, and none has ever had a result.
      - series: quorate_tool_errors_total{job="quorate",instance="n1",server="rpc-errors"}
        values: 0+0x30
      - series: quorate_calls_total{job="quorate",instance="n1",server="rpc-errors",outcome="error"}
        values: 0+10x30
      # One caller sends bad arguments to n1, while a few calls through n2 succeed.
      - series: quorate_calls_total{job="quorate",instance="n1",server="bad-arguments",outcome="result"}
        values: 0+100x30
      - series: quorate_tool_errors_total{job="quorate",instance="n1",server="bad-arguments"}
        values: 0+100x30
      - series: quorate_calls_total{job="quorate",instance="n1",server="bad-arguments",outcome="error"}
        values: 0+100x30
      - series: quorate_calls_total{job="quorate",instance="n2",server="bad-arguments",outcome="result"}
        values: 0+1x30
      - series: quorate_tool_errors_total{job="quorate",instance="n2",server="bad-arguments"}
        values: 0+0x30
      # A node of an earlier release does not count isError.
      - series: quorate_calls_total{job="quorate",instance="n1",server="old-node",outcome="result"}
        values: 0+10x30
      # Too few calls to tell.
      - series: quorate_calls_total{job="quorate",instance="n1",server="rare",outcome="result"}
        values: 0+0x17 1+0x12
      - series: quorate_tool_errors_total{job="quorate",instance="n1",server="rare"}
        values: 0+0x17 1+0x12
    promql_expr_test:
      - expr: count by (server) (ALERTS{alertname="QuorateAllCallsFailing",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{server="tool-errors"}', value: 1 }
          - { labels: '{server="rpc-errors"}', value: 1 }
      - expr: count by (server) (ALERTS{alertname="QuorateAllCallsFailing"})
        eval_time: 21m
        exp_samples:
          - { labels: '{server="rpc-errors"}', value: 1 }
