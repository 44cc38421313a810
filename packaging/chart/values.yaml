# docs/how-to/operate/kubernetes.md explains these values.

# 1 is a single node. 2 adds a third pod, the witness. From 3 on, each partition has three replicas, unless you set zones.brokers.
brokers: 3
# The first 3 or 5 pods also vote as controllers. You cannot change this later. A single node ignores it.
controllers: 3
# Before you lower `brokers`, move the replicas away from the last brokers, and list their IDs here.
drainedBrokers: []
# By default, the ID follows from the namespace and the name. You cannot change it later.
clusterId: ""
clusterDomain: cluster.local
# The name of the service and of the pods. By default, it follows from the name of the release.
fullnameOverride: ""

image:
  repository: yeoul
  # By default, the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Settings of all nodes, as in server.properties. For example: {log.retention.hours: 72}
settings: {}

persistence:
  size: 20Gi
  # By default, the default class of Kubernetes.
  storageClass: ""

# A node sizes its buffers by the memory limit.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

tls:
  # A secret with tls.key, tls.crt and ca.crt. All ports then use TLS.
  secretName: ""

auth:
  # A secret with the passwords `admin` and `node`. It turns on logins, ACLs and the console.
  secretName: ""
  # Further users. The secret has the password of each under its name.
  users: []
  # Clients of the Kafka ports need no login and have all permissions. The nodes and the console still use the secret.
  allowAnonymous: false

# Clients outside of Kubernetes. Each broker gets its own service.
external:
  # NodePort or LoadBalancer.
  type: ""
  # The name or address of each broker. With NodePort, the default is the address of the pod's machine.
  hosts: []
  # With NodePort, broker N has this port plus N. Load balancers use 9094.
  firstNodePort: 30092
  annotations: {}
  loadBalancerSourceRanges: []

zones:
  # A pod waits rather than unbalance the zones. The machines then need the label topology.kubernetes.io/zone.
  required: false
  # The rack of each broker. From Kubernetes 1.35 on, the default is the zone of the pod.
  racks: []
  # Two zones for an even number of brokers, and a third for the witnesses. Each partition then has one replica in each
  # of the two. You cannot change this later.
  brokers: []
  witnesses: ""

# Only with zones.witnesses. They store the new records while a zone is away. `yeoul plan` sizes them.
witnesses:
  # Each zone gets this number of controllers, so you cannot change it later.
  count: 1
  # By default, those of a broker.
  size: ""
  resources: {}

schemaRegistry:
  enabled: true

# Writes topics to Iceberg tables. Other pods can use its catalog only with `tls` and `auth`.
lake:
  enabled: false
  # A bucket, such as s3://bucket/lake.
  location: ""
  replicas: 1
  # With logins: the lake's own user, which is one of auth.users.
  user: lake
  # With TLS and logins: a secret with the lake's own tls.key and tls.crt, from the authority in tls.secretName.
  tlsSecretName: ""
  # How the catalog checks passwords: PLAIN for auth.users, or SCRAM-SHA-512.
  mechanism: PLAIN
  resources:
    requests: {cpu: 250m, memory: 2Gi}
  serviceAccountName: ""
  # Azure's workload identity needs the label azure.workload.identity/use: "true".
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  # Further flags of `yeoul lake`, such as --catalog.
  extraArgs: []
  # For the credentials of the bucket.
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

views:
  # The SQL of each file, by its name. Each gets a pod with `yeoul views run`: --set-file views.files.shop=shop.sql
  files: {}
  # With logins: the runners' own user, which is one of auth.users.
  user: views
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  # Further flags of `yeoul views run`, such as --source.
  extraArgs: []
  extraVolumes: []
  extraVolumeMounts: []

metrics:
  # Needs the Prometheus operator.
  serviceMonitor:
    enabled: false
    labels: {}
    # With logins: a secret with the keys `username` and `password`.
    secretName: ""
    # Adds the labels by which Strimzi's dashboards select a cluster.
    strimziLabels: false

# Only the pods of this cluster can reach the ports for controllers and replication.
networkPolicy:
  enabled: true
  # The peers that can reach the other ports, in the format of a NetworkPolicy. By default, all.
  clients: []

# A pod of a cluster is ready after this time at the earliest, because the DNS caches can still have its old address.
readyDelaySeconds: 30
# The pods mount their volumes but start no node, so that you can run `yeoul storage` in them.
maintenance: false
# A pod with an empty volume starts even if only its lost volume had all records of some partitions.
acceptDataLoss: false

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
