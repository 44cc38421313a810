# A configuration of Prometheus with the labels by which Strimzi's dashboards and alerts select a cluster and its nodes.
# The name of each node must start with the name of the cluster. On Kubernetes, the chart sets these labels: see docs/reference/metrics.md.
global:
  scrape_interval: 15s
scrape_configs:
  - job_name: yeoul
    static_configs:
      - {targets: ["127.0.0.1:9095"], labels: {kubernetes_pod_name: yeoul-kafka-1}}
    relabel_configs:
      - {target_label: namespace, replacement: default}
      - {target_label: strimzi_io_cluster, replacement: yeoul}
      - {target_label: strimzi_io_name, replacement: yeoul-kafka}
      - {target_label: container, replacement: kafka}
      - {target_label: pod, source_labels: [kubernetes_pod_name]}
