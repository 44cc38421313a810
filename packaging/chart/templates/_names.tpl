{{- define "yeoul.name" -}}
{{ .Values.fullnameOverride | default (contains "yeoul" .Release.Name | ternary .Release.Name (print .Release.Name "-yeoul")) }}
{{- end }}

{{/* The host name of the service for clients. */}}
{{- define "yeoul.host" -}}
{{ include "yeoul.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "yeoul.domain" -}}
{{ include "yeoul.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "yeoul.labels" -}}
app.kubernetes.io/name: yeoul
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* No selector of the nodes matches these labels. */}}
{{- define "yeoul.lakeLabels" -}}
app.kubernetes.io/name: yeoul-lake
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "yeoul.viewsLabels" -}}
app.kubernetes.io/name: yeoul-views
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "yeoul.testLabels" -}}
app.kubernetes.io/name: yeoul-test
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "yeoul.image" -}}
"{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"" }}"
{{- end }}

{{- define "yeoul.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels: {{- include "yeoul.labels" . | nindent 2 }}
{{- end }}

{{/* The number of pods. */}}
{{- define "yeoul.pods" -}}
{{ eq (int .Values.brokers) 2 | ternary 3 .Values.brokers }}
{{- end }}

{{/* Nothing is random, so that each rendering gives the same cluster. */}}
{{- define "yeoul.clusterId" -}}
{{ .Values.clusterId | default (printf "%.21sA" (include "yeoul.host" . | sha256sum)) }}
{{- end }}

{{- define "yeoul.voters" -}}
{{- range $id := min .Values.controllers (include "yeoul.pods" .) | int | until -}}
{{ if $id }},{{ end }}{{ $id }}@{{ include "yeoul.name" $ }}-{{ $id }}.{{ include "yeoul.domain" $ }}:9093
{{- end }}
{{- end }}

{{/* HOST:PORT of a broker for clients outside. Takes the list of the context and the ID. */}}
{{- define "yeoul.externalAddress" -}}
{{- $id := last . }}
{{- with (first .).Values.external -}}
{{- /* An IPv6 address needs the brackets, and the node accepts them around IPv4 too. */ -}}
{{ if .hosts }}{{ index .hosts $id }}{{ else }}[${env:HOST_IP}]{{ end }}:{{ eq .type "NodePort" | ternary (add .firstNodePort $id) 9094 }}
{{- end }}
{{- end }}
