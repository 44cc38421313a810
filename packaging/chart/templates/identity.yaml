# Other voters could form a second majority. So Kubernetes refuses to change this object, and it stays as long as the volumes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "yeoul.name" . }}-identity
  {{- include "yeoul.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data:
  CLUSTER_ID: {{ include "yeoul.clusterId" . | quote }}
  VOTERS: {{ include "yeoul.voters" . | quote }}
