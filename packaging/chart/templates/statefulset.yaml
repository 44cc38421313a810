{{- $name := include "yeoul.name" . }}
{{- $scheme := empty .Values.tls.secretName | ternary "HTTP" "HTTPS" }}
{{- $secrets := dict "tls" .Values.tls.secretName "auth" .Values.auth.secretName }}
{{- $firstNode := include "yeoul.nodes" . | fromYamlArray | first }}
{{- range $set := include "yeoul.sets" . | fromYamlArray }}
{{- with $ }}
{{- $labels := include "yeoul.labels" . | fromYaml }}
{{- $placement := pick .Values "imagePullSecrets" "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
{{- if $set.zone }}
{{- $labels = merge (dict "yeoul/set" $set.name "yeoul/role" $set.role) $labels }}
{{- $_ := set $placement "nodeSelector" (merge (dict "topology.kubernetes.io/zone" $set.zone) (.Values.nodeSelector | default dict)) }}
{{- end }}
{{- $own := eq ($set.role | default "") "witness" | ternary .Values.witnesses dict }}
---
# Several StatefulSets would restart at the same time, and lose the majority. So all pods share one, unless each zone needs its own.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  {{- include "yeoul.metadata" . | nindent 2 }}
  annotations:
    yeoul/brokers: {{ quote .Values.brokers }}
    yeoul/protocol: {{ .Values.maintenance | ternary "none" (include "yeoul.nodeProtocol" .) }}
spec:
  replicas: {{ $set.pods }}
  serviceName: {{ $name }}-nodes
  # The first start needs all voters.
  podManagementPolicy: Parallel
  {{- if $set.zone }}
  updateStrategy: {type: OnDelete}
  {{- else }}
  # With a partition, a deleted pod always returns with the new template, which matches the new settings.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (deepCopy $labels) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        # A changed setting restarts the pods, but a further broker does not.
        yeoul/settings: {{ list (include "yeoul.sharedSettings" .) (include "yeoul.ownSettings" (list . $firstNode)) .Values.external.hosts .Values.zones.racks | toJson | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      # A service with a name such as kafka-log would otherwise add variables that look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A clean stop takes at most 60 s.
      terminationGracePeriodSeconds: {{ .Values.maintenance | ternary 1 90 }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := $placement }}
      {{- if $value }}{{ dict $key $value | toYaml | nindent 6 }}{{ end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $isRequired := dict "kubernetes.io/hostname" true "topology.kubernetes.io/zone" .Values.zones.required }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $isRequired | ternary "DoNotSchedule" "ScheduleAnyway" }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "yeoul.labels" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: yeoul
          image: {{ include "yeoul.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.maintenance }}
          command: [sleep, infinity]
          {{- else }}
          command: [yeoul]
          # No variable, such as KAFKA_LOG_DIRS from another chart, may move the logs off the volume.
          args: [server, /etc/yeoul/settings/$(POD_NAME).properties, --environment, --override, log.dirs=/data/log, --override, metadata.log.dir=/data/log{{ if .Values.acceptDataLoss }}, --accept-data-loss{{ end }}]
          # A node is live during a recovery and without a quorum, because a restart helps in neither case.
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /health/caught-up, port: http, scheme: {{ $scheme }}}
            # A drain ignores minReadySeconds. So does the rollout of parallel pods in many versions of Kubernetes.
            initialDelaySeconds: {{ eq (int .Values.brokers) 1 | ternary 0 .Values.readyDelaySeconds }}
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 3
          {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: HOME, value: /tmp}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          envFrom:
            {{- with .Values.extraEnvFrom }}{{ toYaml . | nindent 12 }}{{ end }}
            - configMapRef: {name: {{ $name }}-identity}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: nodes, containerPort: 9091}
            - {name: controller, containerPort: 9093}
            - {name: external, containerPort: 9094}
            - {name: http, containerPort: 9095}
            - {name: registry, containerPort: 8081}
          resources: {{- $own.resources | default .Values.resources | toYaml | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/yeoul/settings, readOnly: true}
            {{- range $volume, $secret := $secrets }}{{ if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/yeoul/{{ $volume }}, readOnly: true}
            {{- end }}{{ end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: settings, configMap: {name: {{ $name }}-settings}}
        {{- range $volume, $secret := $secrets }}{{ if $secret }}
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}{{ end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $own.size | default .Values.persistence.size | quote }}}
{{- end }}
{{- end }}
