apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "yeoul.name" . }}
  {{- include "yeoul.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "yeoul.labels" . | nindent 6 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "yeoul.name" . }}
  {{- include "yeoul.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "yeoul.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "yeoul.labels" . | nindent 14 }}
    - ports: [{port: 9092}]
      from:
        - podSelector:
            matchLabels: {{- include "yeoul.testLabels" . | nindent 14 }}
        {{- if .Values.lake.enabled }}
        - podSelector:
            matchLabels: {{- include "yeoul.lakeLabels" . | nindent 14 }}
        {{- end }}
        {{- if .Values.views.files }}
        - podSelector:
            matchLabels: {{- include "yeoul.viewsLabels" . | nindent 14 }}
        {{- end }}
    - ports: [{port: 9092}, {port: 9094}, {port: 9095}, {port: 8081}]
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
