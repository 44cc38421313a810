{{- $views := .Values.views }}
{{- $hasLogin := hasPrefix "SASL" (include "yeoul.clientProtocol" .) }}
{{- $tls := .Values.tls.secretName }}
{{- $settings := include "yeoul.clientSettings" (list . $views.user) }}
{{- if and $views.files $hasLogin (not (has $views.user (append .Values.auth.users "admin"))) }}
{{- fail (printf "The views need a login. Add %s to auth.users." $views.user) }}
{{- end }}
{{- range $file, $sql := $views.files }}
{{- $name := printf "%s-views-%s" (include "yeoul.name" $) $file }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "yeoul.viewsLabels" $) (quote $file) }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,61}[a-z0-9]$" $name) }}
{{- fail (printf "The name %s must have at most 63 lowercase letters, digits and hyphens. Rename %s in views.files." $name $file) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
data:
  client.properties: | {{- $settings | nindent 4 }}
  {{ $file }}.sql: {{ toJson $sql }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- $labels | nindent 4 }}
  ports: [{name: metrics, port: 8183}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: 1
  # A new pod takes over at once, so the old one has nothing to do meanwhile.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $labels) $views.podLabels | toYaml | nindent 8 }}
      annotations:
        # The runner reads both files only at its start.
        yeoul/settings: {{ print $settings $sql | sha256sum | quote }}
        {{- with $views.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {{- toYaml $.Values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := merge (pick $.Values "imagePullSecrets") (pick $views "nodeSelector" "tolerations") }}
      {{- if $value }}{{ dict $key $value | toYaml | nindent 6 }}{{ end }}
      {{- end }}
      containers:
        - name: views
          image: {{ include "yeoul.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [yeoul, views, run]
          args:
            - /etc/yeoul/settings/{{ $file }}.sql
            - --bootstrap-server={{ include "yeoul.host" $ }}:9092
            - --command-config=/etc/yeoul/settings/client.properties
            - --metrics=0.0.0.0:8183
            {{- with $views.extraArgs }}{{ toYaml . | nindent 12 }}{{ end }}
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 3
            timeoutSeconds: 5
          env: [{name: HOME, value: /tmp}]
          ports: [{name: metrics, containerPort: 8183}]
          resources: {{- toYaml $views.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- range list "settings" (and $tls "tls") (and $hasLogin "auth") | compact }}
            - {name: {{ . }}, mountPath: /etc/yeoul/{{ . }}, readOnly: true}
            {{- end }}
            {{- with $views.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: settings, configMap: {name: {{ $name }}}}
        {{- if $tls }}
        - {name: tls, secret: {secretName: {{ quote $tls }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- if $hasLogin }}
        - {name: auth, secret: {secretName: {{ quote $.Values.auth.secretName }}, items: [{key: {{ quote $views.user }}, path: {{ quote $views.user }}}]}}
        {{- end }}
        {{- with $views.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
{{- if and $views.files .Values.metrics.serviceMonitor.enabled }}
{{- $labels := include "yeoul.viewsLabels" . }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "yeoul.name" . }}-views
  namespace: {{ quote .Release.Namespace }}
  labels: {{- merge (fromYaml $labels) .Values.metrics.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  endpoints: [{port: metrics, path: /metrics}]
{{- end }}
