{{- $name := include "yeoul.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "yeoul.metadata" . | nindent 2 }}
spec:
  {{- if eq (int .Values.brokers) 1 }}
  # A single node advertises this service, so its clients would otherwise wait for the next probe.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "yeoul.labels" . | nindent 4 }}
    {{- if .Values.zones.brokers }}
    yeoul/role: broker
    {{- end }}
  ports:
    - {name: clients, port: 9092, targetPort: clients}
    {{- /* With two brokers in one StatefulSet, this service also reaches the witness, which has no registry. */}}
    {{- if and .Values.schemaRegistry.enabled (or .Values.zones.brokers (ne (int .Values.brokers) 2)) }}
    - {name: registry, port: 8081, targetPort: registry}
    {{- end }}
    {{- /* The address of the console has the advertised host. With the name `http`, Prometheus would find the pod twice. */}}
    {{- if eq (int .Values.brokers) 1 }}
    - {name: console, port: 9095, targetPort: http}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "yeoul.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # The pods need each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "yeoul.labels" . | nindent 4 }}
  ports:
    - {name: clients, port: 9092, targetPort: clients}
    - {name: nodes, port: 9091, targetPort: nodes}
    - {name: controller, port: 9093, targetPort: controller}
    - {name: http, port: 9095, targetPort: http}
{{- $external := .Values.external }}
{{- if $external.type }}
{{- range include "yeoul.nodes" . | fromYamlArray }}
{{- $id := int .id }}
{{- if lt $id (int $.Values.brokers) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  {{- include "yeoul.metadata" $ | nindent 2 }}
  {{- $annotations := deepCopy $external.annotations }}
  {{- if eq $external.type "LoadBalancer" }}
  {{- $_ := set $annotations "external-dns.alpha.kubernetes.io/hostname" (index $external.hosts $id) }}
  {{- end }}
  annotations: {{- toYaml $annotations | nindent 4 }}
spec:
  type: {{ $external.type }}
  # A broker can lead some partitions while it still copies others.
  publishNotReadyAddresses: true
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ .pod }}
  ports:
    - name: external
      port: 9094
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
