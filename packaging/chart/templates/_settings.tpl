{{- define "yeoul.clientProtocol" -}}
{{ if and .Values.auth.secretName (not .Values.auth.allowAnonymous) }}SASL_{{ end }}{{ empty .Values.tls.secretName | ternary "PLAINTEXT" "SSL" }}
{{- end }}

{{- define "yeoul.nodeProtocol" -}}
{{ if .Values.auth.secretName }}SASL_{{ end }}{{ empty .Values.tls.secretName | ternary "PLAINTEXT" "SSL" }}
{{- end }}

{{/* The start of a JAAS line for this user. */}}
{{- define "yeoul.login" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="{{ . }}" password="${dir:/etc/yeoul/auth:{{ . }}}"
{{- end }}

{{/* The settings of a client in the cluster. Takes the list of the context and the user. */}}
{{- define "yeoul.clientSettings" -}}
{{- $protocol := include "yeoul.clientProtocol" (first .) -}}
security.protocol={{ $protocol }}
{{ include "yeoul.fileSettings" (first .) }}
{{- if hasPrefix "SASL" $protocol }}
sasl.mechanism=PLAIN
sasl.jaas.config={{ include "yeoul.login" (last .) }};
{{- end }}
{{- end }}

{{/* The settings that differ between the nodes. Takes the list of the context and an item of yeoul.nodes. */}}
{{- define "yeoul.ownSettings" -}}
{{- $node := last . }}
{{- $id := int $node.id }}
{{- with first . }}
{{- $host := printf "%s.%s" $node.pod (include "yeoul.domain" .) }}
{{- /* A restart changes the address of the pod, and DNS caches keep the old one. The service keeps its address. */}}
{{- $clientHost := eq (int .Values.brokers) 1 | ternary (include "yeoul.host" .) $host }}
{{- $isBroker := lt $id (int .Values.brokers) }}
{{- $votes := $node.votes }}
{{- $isExternal := and $isBroker .Values.external.type -}}
node.id={{ $id }}
process.roles={{ if not $isBroker }}witness{{ else if $votes }}broker,controller{{ else }}broker{{ end }}
{{- /* A service cannot omit one pod, so the witness has CLIENTS too. It names the brokers there. */}}
listeners=CLIENTS://:9092,NODES://:9091{{ if $votes }},CONTROLLER://:9093{{ end }}{{ if $isExternal }},EXTERNAL://:9094{{ end }}
advertised.listeners=CLIENTS://{{ $clientHost }}:9092,NODES://{{ $host }}:9091
  {{- if $votes }},CONTROLLER://{{ $host }}:9093{{ end }}
  {{- if $isExternal }},EXTERNAL://{{ include "yeoul.externalAddress" (list . $id) }}{{ end }}
{{- if $node.zone }}
broker.rack={{ $node.zone }}
{{- else if $isBroker }}
broker.rack={{ with .Values.zones.racks }}{{ index . $id }}{{ else }}${env:ZONE}{{ end }}
{{- end }}
{{- if and $isBroker .Values.schemaRegistry.enabled }}
yeoul.registry.listener=:8081
{{- end }}
{{- end }}
{{- end }}

{{/* The settings of all nodes. Those of the user come last, and replace the earlier ones. */}}
{{- define "yeoul.sharedSettings" -}}
{{- $clients := include "yeoul.clientProtocol" . }}
{{- $nodes := include "yeoul.nodeProtocol" . -}}
log.dirs=/data/log
controller.quorum.voters=${env:VOTERS}
listener.security.protocol.map=CLIENTS:{{ $clients }},EXTERNAL:{{ $clients }},NODES:{{ $nodes }},CONTROLLER:{{ $nodes }}
inter.broker.listener.name=NODES
controller.listener.names=CONTROLLER
yeoul.http.listener=:9095
yeoul.registry.anonymous.enable={{ not (hasPrefix "SASL" $clients) }}
replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
{{- range list "default" "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" }}
{{ . }}.replication.factor={{ min $.Values.brokers (empty $.Values.zones.brokers | ternary 3 2) }}
{{- end }}
{{- range list "min.insync.replicas" "transaction.state.log.min.isr" "share.coordinator.state.topic.min.isr" }}
{{ . }}={{ min $.Values.brokers 2 }}
{{- end }}
{{ include "yeoul.fileSettings" . }}
{{- if .Values.tls.secretName }}
ssl.keystore.location=/etc/yeoul/tls
yeoul.http.ssl.enable=true
yeoul.registry.ssl.enable=true
{{- end }}
{{- if eq $nodes "SSL" }}
listener.name.nodes.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
yeoul.console.listener.name=CLIENTS
{{- end }}
{{- if .Values.auth.secretName }}
{{ include "yeoul.loginSettings" . }}
{{- end }}
{{- if .Values.auth.allowAnonymous }}
{{- /* The cluster can have ACLs from a time with logins. */}}
authorizer.class.name=
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- if and (eq $key "super.users") $.Values.auth.secretName }}{{ $value = print "User:admin;User:node;" $value }}{{ end }}
{{- /* JSON has the escapes of a properties file, and writes large numbers without an exponent. */}}
{{ $key }}={{ toRawJson $value | trimPrefix "\"" | trimSuffix "\"" }}
{{- end }}
{{- end }}

{{/* The nodes use PLAIN, because SCRAM needs the metadata log, which a node with an empty volume lacks. */}}
{{- define "yeoul.loginSettings" -}}
{{- $users := "" }}
{{- range prepend .Values.auth.users "admin" | uniq }}
{{- $users = printf "%s user_%s=\"${dir:/etc/yeoul/auth:%s}\"" $users . . }}
{{- end -}}
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
{{- range list "nodes" "controller" }}
listener.name.{{ . }}.plain.sasl.jaas.config={{ include "yeoul.login" "node" }} user_node="${dir:/etc/yeoul/auth:node}"
  {{- if and (eq . "nodes") $.Values.auth.allowAnonymous }}{{ $users }}{{ end }};
{{- end }}
{{- if not .Values.auth.allowAnonymous }}
{{- range list "clients" (and .Values.external.type "external") | compact }}
listener.name.{{ . }}.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.{{ . }}.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required{{ $users }};
listener.name.{{ . }}.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:node
{{- end }}
{{- end }}

{{/* How nodes and commands find the mounted secrets. */}}
{{- define "yeoul.fileSettings" -}}
config.providers=env,dir
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- if .Values.tls.secretName }}
ssl.truststore.location=/etc/yeoul/tls/ca.crt
{{- end }}
{{- end }}
