{{- /* Refuses values that cannot work or that endanger records. Helm renders the last file name first. */}}
{{- $name := include "yeoul.name" . }}
{{- $brokers := int .Values.brokers }}
{{- $auth := .Values.auth }}

{{- if not (regexMatch "^[a-z][a-z0-9-]{0,49}$" $name) }}
{{- fail (printf "The name %s must start with a letter, and have at most 50 lowercase letters, digits and hyphens. Set fullnameOverride." $name) }}
{{- end }}
{{- if and (eq (int .Values.controllers) 5) (gt $brokers 1) (lt $brokers 5) }}
{{- fail "Five controllers need at least five brokers. Raise brokers, or set controllers=3." }}
{{- end }}
{{- range list "node.id" "broker.id" "process.roles" "controller.quorum.voters" "controller.quorum.bootstrap.servers" "controller.listener.names"
  "log.dir" "log.dirs" "metadata.log.dir" "listeners" "advertised.listeners" "yeoul.http.listener" "yeoul.http.ssl.enable"
  "inter.broker.listener.name" "listener.security.protocol.map" }}
{{- if hasKey $.Values.settings . }}
{{- fail (printf "The volumes, services and probes depend on the chart's value of %s. Remove it from settings." .) }}
{{- end }}
{{- with toJson $.Values.extraEnv | regexFind (printf `"KAFKA_(CFG_)?%s"` (upper . | replace "." "_")) }}
{{- fail (printf "The variable %s replaces a setting on which the volumes, services and probes depend. Remove it from extraEnv." .) }}
{{- end }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- if and (kindIs "float64" $value) (ge $value 9007199254740992.0) }}
{{- fail (printf "Helm rounds a number as large as that of %s. Put the number in quotes." $key) }}
{{- end }}
{{- end }}
{{- if regexMatch ":[^/]*$" .Values.image.repository }}
{{- fail "The chart adds the tag to image.repository. Move the part after the colon to image.tag." }}
{{- end }}
{{- if and .Values.zones.racks (lt (len .Values.zones.racks) $brokers) }}
{{- fail "Each broker needs a rack. Complete zones.racks." }}
{{- end }}
{{- with .Values.zones }}
{{- if or .brokers .witnesses }}
{{- if or (ne (len .brokers) 2) (ne (append .brokers .witnesses | compact | uniq | len) 3) }}
{{- fail "The layout with witnesses needs three different zones. Name two in zones.brokers, and the third in zones.witnesses." }}
{{- end }}
{{- if or (mod $brokers 2) (lt $brokers (mul 2 $.Values.witnesses.count | int)) (gt $brokers 1000) }}
{{- fail "Both zones need the same number of brokers, and at least one for each witness. Set brokers to an even number up to 1000." }}
{{- end }}
{{- if or .racks (ne (int $.Values.controllers) 3) }}
{{- fail "With zones.brokers, the zones decide the racks, and witnesses.count the controllers. Remove zones.racks and controllers." }}
{{- end }}
{{- else if or (ne (int $.Values.witnesses.count) 1) $.Values.witnesses.size $.Values.witnesses.resources }}
{{- fail "The values of witnesses apply only to a zone of witnesses. Set zones.brokers and zones.witnesses." }}
{{- end }}
{{- end }}
{{- if and $auth.users (not $auth.secretName) }}
{{- fail "The users in auth.users need passwords. Set auth.secretName." }}
{{- end }}
{{- with .Values.metrics.serviceMonitor }}
{{- if and .enabled $auth.secretName (not .secretName) }}
{{- fail "Prometheus needs a login for the metrics. Set metrics.serviceMonitor.secretName." }}
{{- end }}
{{- end }}

{{- with .Values.external }}
{{- if and .type (not $auth.secretName) (not $auth.allowAnonymous) }}
{{- fail "With external.type, everybody who reaches the port could read and delete all topics. Set auth.secretName, or auth.allowAnonymous=true." }}
{{- end }}
{{- $hasBalancers := eq .type "LoadBalancer" }}
{{- if and .type (or .hosts $hasBalancers $.Values.tls.secretName) (lt (len ($hasBalancers | ternary (uniq .hosts) .hosts)) $brokers) }}
{{- fail "Each broker must tell clients its own address. List a name for each broker in external.hosts." }}
{{- end }}
{{- end }}

{{- /* The remaining rules compare with the installed cluster, which `helm template` cannot see. */}}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-identity")).data }}
{{- if or (ne .CLUSTER_ID (include "yeoul.clusterId" $)) (ne .VOTERS (include "yeoul.voters" $)) }}
{{- fail (printf (print "The volumes belong to the cluster %s with the voters %s, and a change can lose records. "
  "Restore brokers, controllers and clusterId, or install under another name. To delete all records and start again, uninstall the release and run: "
  "kubectl -n %s delete pvc,configmap -l app.kubernetes.io/name=yeoul,app.kubernetes.io/instance=%s")
  .CLUSTER_ID .VOTERS $.Release.Namespace $.Release.Name) }}
{{- end }}
{{- end }}
{{- with and $auth.secretName (lookup "v1" "Secret" .Release.Namespace $auth.secretName).data }}
{{- $passwords := . }}
{{- range concat (list "admin" "node") $auth.users }}
{{- if not (get $passwords . | b64dec | regexMatch `^[^"\\\r\n]+$`) }}
{{- fail (printf "The secret %s needs a password for %s without a double quote, a backslash or a line break. Create it with --from-literal=%s=PASSWORD." $auth.secretName . .) }}
{{- end }}
{{- end }}
{{- end }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "yeoul.firstSet" .) }}
{{- range dig "spec" "template" "spec" "volumes" list $set }}
{{- if and (eq .name "auth") (not $auth.secretName) (not $auth.allowAnonymous) }}
{{- fail "This upgrade would turn the logins off. Add your values with -f. To open the cluster to everybody, set auth.allowAnonymous=true." }}
{{- end }}
{{- end }}
{{- $installed := $set | dig "metadata" "annotations" "yeoul/brokers" 0 | int }}
{{- if and (eq $brokers 2) (gt $installed 2) (not .Values.zones.brokers) }}
{{- fail "Broker 2 would become a witness, which keeps no records. Keep at least three brokers." }}
{{- end }}
{{- /* Unlike the StatefulSet, the claims outlast `helm uninstall`. */}}
{{- range $owner := include "yeoul.sets" . | fromYamlArray }}
{{- range (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace "").items }}
{{- $number := regexFind (printf "^data-%s-[0-9]+$" $owner.name) .metadata.name | regexFind "[0-9]+$" | atoi }}
{{- $id := mul $number $owner.step | add $owner.firstId | toString }}
{{- if and (ge $number (int $owner.pods)) (not (has $id (toStrings $.Values.drainedBrokers))) }}
{{- fail (printf "The volume %s can still have replicas. Raise brokers. To remove its broker, run `yeoul rebalance --drain %s --execute`, and then add %s to drainedBrokers." .metadata.name $id $id) }}
{{- end }}
{{- end }}
{{- end }}
