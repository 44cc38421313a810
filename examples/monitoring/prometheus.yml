# A configuration for `prometheus --config.file=prometheus.yml`. Use one job for each cluster, and list all of its nodes.
global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: yeoul
    # A secured broker needs a user with Describe on the cluster: see docs/reference/metrics.md.
    # basic_auth: {username: prometheus, password_file: /etc/prometheus/yeoul.password}
    static_configs:
      - targets: ["127.0.0.1:9095"]
  # - job_name: yeoul-lake
  #   static_configs:
  #     - targets: ["127.0.0.1:8181"]
