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

{{/* The number of pods of a cluster without zones.brokers. */}}
{{- define "yeoul.pods" -}}
{{ eq (int .Values.brokers) 2 | ternary 3 .Values.brokers }}
{{- end }}

{{/* The StatefulSets as YAML. Pod N of a set has the ID firstId + N × step, and the first pods vote. */}}
{{- define "yeoul.sets" -}}
{{- $name := include "yeoul.name" . }}
{{- with .Values.zones.brokers }}
{{- $voters := $.Values.witnesses.count }}
- {name: {{ $name }}-a, zone: {{ first . | quote }}, pods: {{ div $.Values.brokers 2 }}, voters: {{ $voters }}, firstId: 0, step: 2, role: broker}
- {name: {{ $name }}-b, zone: {{ last . | quote }}, pods: {{ div $.Values.brokers 2 }}, voters: {{ $voters }}, firstId: 1, step: 2, role: broker}
- {name: {{ $name }}-w, zone: {{ quote $.Values.zones.witnesses }}, pods: {{ $voters }}, voters: {{ $voters }}, firstId: 1000, step: 1, role: witness}
{{- else }}
- {name: {{ quote $name }}, pods: {{ include "yeoul.pods" . }}, voters: {{ .Values.controllers }}, firstId: 0, step: 1}
{{- end }}
{{- end }}

{{/* The pods as YAML. */}}
{{- define "yeoul.nodes" -}}
{{- range $set := include "yeoul.sets" . | fromYamlArray }}
{{- range int $set.pods | until }}
- {id: {{ mul . $set.step | add $set.firstId }}, pod: {{ $set.name }}-{{ . }}, votes: {{ lt . (int $set.voters) }}, zone: {{ $set.zone | default "" | quote }}}
{{- end }}
{{- end }}
{{- end }}

{{- define "yeoul.firstSet" -}}
{{ (include "yeoul.sets" . | fromYamlArray | first).name }}
{{- end }}

{{/* Nothing is random, so that each rendering gives the same cluster. */}}
{{- define "yeoul.clusterId" -}}
{{ .Values.clusterId | default (printf "%.21sA" (include "yeoul.host" . | sha256sum)) }}
{{- end }}

{{- define "yeoul.voters" -}}
{{- range include "yeoul.nodes" . | fromYamlArray }}{{ if .votes -}}
{{ if .id }},{{ end }}{{ .id }}@{{ .pod }}.{{ include "yeoul.domain" $ }}:9093
{{- end }}{{ end }}
{{- end }}

{{/* HOST:PORT of a broker for clients outside. Takes the list of the context and the ID. */}}
{{- define "yeoul.externalAddress" -}}
{{- $id := last . }}
{{- with (first .).Values.external -}}
{{- /* An IPv6 address needs the brackets, and the node accepts them around IPv4 too. */ -}}
{{ if .hosts }}{{ index .hosts $id }}{{ else }}[${env:HOST_IP}]{{ end }}:{{ eq .type "NodePort" | ternary (add .firstNodePort $id) 9094 }}
{{- end }}
{{- end }}
