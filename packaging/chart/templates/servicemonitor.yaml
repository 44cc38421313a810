{{- $monitor := .Values.metrics.serviceMonitor }}
{{- if $monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "yeoul.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- merge (include "yeoul.labels" . | fromYaml) $monitor.labels | toYaml | nindent 4 }}
spec:
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels: {{- include "yeoul.labels" . | nindent 6 }}
  endpoints:
    # Only the headless service has this port, so Prometheus scrapes each pod once.
    - port: http
      path: /metrics
      {{- if $monitor.strimziLabels }}
      relabelings:
        - {targetLabel: strimzi_io_cluster, replacement: {{ include "yeoul.name" . | quote }}}
        - {targetLabel: strimzi_io_name, replacement: {{ include "yeoul.name" . }}-kafka}
        - {targetLabel: container, replacement: kafka}
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- end }}
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "yeoul.host" $ }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
      {{- with $monitor.secretName }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
{{- end }}
