{{- if .Values.lake.enabled }}
{{- $lake := .Values.lake }}
{{- $name := print (include "yeoul.name" .) "-lake" }}
{{- $labels := include "yeoul.lakeLabels" . }}
{{- $protocol := include "yeoul.clientProtocol" . }}
{{- $hasLogin := hasPrefix "SASL" $protocol }}
{{- $isSecured := eq $protocol "SASL_SSL" }}
{{- $tls := .Values.tls.secretName }}
{{- if not (regexMatch "^(s3|gs|az|abfss)://." $lake.location) }}
{{- fail "The lake's pods have no volume for tables. Set lake.location to a bucket, such as s3://bucket/lake." }}
{{- end }}
{{- if and $hasLogin (not (has $lake.user (append .Values.auth.users "admin"))) }}
{{- fail (printf "The lake needs a login. Add %s to auth.users." $lake.user) }}
{{- end }}
{{- if and (gt (int $lake.replicas) 1) (not $isSecured) (not (regexMatch `"--catalog["=]` (toJson $lake.extraArgs))) }}
{{- fail "Lake pods reach each other only with TLS and logins. Set tls.secretName and auth.secretName, or lake.replicas=1." }}
{{- end }}
{{- if and $isSecured (or (not $lake.tlsSecretName) (eq $lake.tlsSecretName $tls)) }}
{{- fail "With the brokers' key, the lake could pose as a broker. Set lake.tlsSecretName to a secret with its own certificate." }}
{{- end }}
{{- if and $lake.tlsSecretName (not $isSecured) }}
{{- fail "The lake uses TLS only with logins. Set tls.secretName and auth.secretName without auth.allowAnonymous, or remove lake.tlsSecretName." }}
{{- end }}
{{- if gt (len $name) 52 }}
{{- fail (printf "The name %s must have at most 52 characters. Set fullnameOverride." $name) }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
data:
  client.properties: | {{- include "yeoul.clientSettings" (list . $lake.user) | nindent 4 }}
  listener.properties: |
    ssl.keystore.location=/etc/yeoul/lake-tls
    sasl.mechanism={{ $lake.mechanism }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: metrics, port: 8182}
    {{- if $isSecured }}
    - {name: catalog, port: 8181}
    {{- end }}
---
# The pods keep no state, but each needs a name that the certificate covers.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ $lake.replicas }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $labels) $lake.podLabels | toYaml | nindent 8 }}
      annotations:
        yeoul/settings: {{ list $protocol $lake.user $lake.mechanism | join " " | quote }}
        {{- with $lake.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := merge (pick .Values "imagePullSecrets") (pick $lake "serviceAccountName" "nodeSelector" "tolerations") }}
      {{- if $value }}{{ dict $key $value | toYaml | nindent 6 }}{{ end }}
      {{- end }}
      containers:
        - name: lake
          image: {{ include "yeoul.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [yeoul, lake]
          args:
            - {{ print "--location=" $lake.location | quote }}
            - --bootstrap-server={{ include "yeoul.host" . }}:9092
            - --command-config=/etc/yeoul/settings/client.properties
            - --metrics-listen=0.0.0.0:8182
            {{- if $isSecured }}
            - --listen=0.0.0.0:8181
            - --listener-config=/etc/yeoul/settings/listener.properties
            - --advertised-url=https://$(POD_NAME).{{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:8181
            {{- end }}
            {{- with $lake.extraArgs }}{{ toYaml . | nindent 12 }}{{ end }}
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 3
            timeoutSeconds: 5
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: HOME, value: /tmp}
          envFrom: {{- toYaml $lake.extraEnvFrom | nindent 12 }}
          ports:
            - {name: catalog, containerPort: 8181}
            - {name: metrics, containerPort: 8182}
          resources: {{- toYaml $lake.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- range list "settings" (and $tls "tls") (and $isSecured "lake-tls") (and $hasLogin "auth") | compact }}
            - {name: {{ . }}, mountPath: /etc/yeoul/{{ . }}, readOnly: true}
            {{- end }}
            {{- with $lake.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: settings, configMap: {name: {{ $name }}}}
        {{- /* The lake gets no secret with which it could act as a node. */}}
        {{- if $tls }}
        - {name: tls, secret: {secretName: {{ quote $tls }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- if $isSecured }}
        - {name: lake-tls, secret: {secretName: {{ quote $lake.tlsSecretName }}}}
        {{- end }}
        {{- if $hasLogin }}
        - {name: auth, secret: {secretName: {{ quote .Values.auth.secretName }}, items: [{key: {{ quote $lake.user }}, path: {{ quote $lake.user }}}]}}
        {{- end }}
        {{- with $lake.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- merge (fromYaml $labels) .Values.metrics.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  endpoints: [{port: metrics, path: /metrics}]
{{- end }}
{{- end }}
