# Put the cluster's ca.pem and a key with the viewer role beside this file. See docs/operate/monitor.md#prometheus.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yml]

scrape_configs:
  - job_name: quorate
    scheme: https
    tls_config:
      ca_file: ca.pem
    authorization:
      credentials_file: prometheus.key
    static_configs:
      - targets: ['10.0.0.1:6270', '10.0.0.2:6270', '10.0.0.3:6270']
