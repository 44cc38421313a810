{{- $name := include "yeoul.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-settings
  {{- include "yeoul.metadata" . | nindent 2 }}
data:
  {{- range include "yeoul.nodes" . | fromYamlArray }}
  {{ .pod }}.properties: |
    {{- include "yeoul.ownSettings" (list $ .) | nindent 4 }}
    {{- include "yeoul.sharedSettings" $ | nindent 4 }}
  {{- end }}
  admin.properties: |
    security.protocol={{ include "yeoul.clientProtocol" . }}
    {{- include "yeoul.fileSettings" . | nindent 4 }}
    {{- if include "yeoul.clientProtocol" . | hasPrefix "SASL" }}
    sasl.mechanism=PLAIN
    sasl.jaas.config={{ include "yeoul.login" "admin" }};
    {{- end }}
