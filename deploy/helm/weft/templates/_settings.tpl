{{/* The server's directives: the chart's choices, and `config` over them. values.yaml gives the reasons. */}}

{{/* A value as the server reads it. YAML turns `yes` into a boolean, and Helm would print 1000000 as 1e+06. */}}
{{- define "weft.text" -}}
{{- if kindIs "bool" . -}}
{{- ternary "yes" "no" . -}}
{{- else if and (kindIs "float64" .) (eq (floor .) (float64 .)) -}}
{{- int64 . -}}
{{- else -}}
{{- . -}}
{{- end -}}
{{- end -}}

{{- define "weft.maxmemory" -}}
{{- $limit := dig "limits" "memory" "" .Values.resources | default "" | include "weft.text" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $number := regexFind "^[0-9]+([.][0-9]+)?" $limit -}}
{{- $unit := get $units (trimPrefix $number $limit) -}}
{{- $share := include "weft.isCluster" . | empty | ternary 0.75 0.5 -}}
{{- if not $limit -}}
  {{- fail "set resources.limits.memory or config.maxmemory" -}}
{{- else if not (and $number $unit) -}}
  {{- fail (printf "resources.limits.memory is %q; write it like 512Mi or 4Gi" $limit) -}}
{{- else if lt (mulf $number $unit) 67108864.0 -}}
  {{- fail (printf "resources.limits.memory is %q, which is less than 64Mi" $limit) -}}
{{- end -}}
{{- $mebibytes := divf (mulf $number $unit) 1048576 -}}
{{- /* The rule of docs/operate/sizing.md, which only small pods would break. */ -}}
{{- $fitting := include "weft.isCluster" . | empty | ternary 1.25 1.5 | divf (subf $mebibytes 32) -}}
{{- minf (mulf $mebibytes $share) $fitting | int64 }}mb
{{- end -}}

{{/* The first three pods, so that scaling from three on restarts nothing. Short names hold in any namespace. */}}
{{- define "weft.seeds" -}}
{{- $name := include "weft.name" . -}}
{{- $seeds := list -}}
{{- range until (include "weft.replicas" . | int | default 3 | min 3 | int) -}}
  {{- $seeds = append $seeds (printf "%s-%d.%s-pods:16379" $name (include "weft.firstOrdinal" $ | add .) $name) -}}
{{- end -}}
{{- concat $seeds .Values.sites.extraSeeds | join "," -}}
{{- end -}}

{{/*
What `topology` implies, for release 0.3.0, which does not know it. A container of that release reads the new ConfigMap
if it restarts during the upgrade, or if image.tag keeps it. Remove this once 0.3.0 can no longer be upgraded.
*/}}
{{- define "weft.implied" -}}
appendonly: "yes"
{{- if include "weft.isCluster" . }}
cluster-shared-settings: "yes"
{{- end }}
{{- if eq .Values.mode "consistent" }}
cluster-home-keys: "*"
appendfsync: always
{{- else if eq .Values.mode "partitioned" }}
cluster-grace-ms: 300000
{{- end }}
{{- end -}}

{{/*
The cluster-name: a constant, since all sites need the same. An upgrade leaves a cluster without one as it is. A
rendering cannot tell that, and names it, which keeps its ID.
*/}}
{{- define "weft.clusterName" -}}
{{- $running := lookup "v1" "ConfigMap" .Release.Namespace (include "weft.name" .) | dig "data" dict -}}
{{- if $running.WEFT_CLUSTER_SEEDS -}}
  {{- get $running "WEFT_CLUSTER_NAME" -}}
{{- else -}}
weft
{{- end -}}
{{- end -}}

{{/* The ConfigMap's data. */}}
{{- define "weft.variables" -}}
{{- $set := dict "topology" .Values.mode "maxmemory-policy" "noeviction" "http-port" 8379 -}}
{{- range $directive, $value := include "weft.implied" . | fromYaml -}}
  {{- $_ := set $set $directive $value -}}
  {{- /* The server ignores an empty variable, so the topology's default would take the place of an empty value. */ -}}
  {{- if and (hasKey $.Values.config $directive) (eq (get $.Values.config $directive | toString) "") -}}
    {{- $_ = set $set "topology" "custom" -}}
  {{- end -}}
{{- end -}}
{{- if kindIs "invalid" .Values.config.maxmemory -}}
  {{- $_ := set $set "maxmemory" (include "weft.maxmemory" .) -}}
{{- end -}}
{{- if include "weft.isCluster" . -}}
  {{- $_ := set $set "cluster-port" 16379 -}}
  {{- $_ = set $set "cluster-seeds" (include "weft.seeds" .) -}}
  {{- $_ = set $set "cluster-start-wait-ms" 60000 -}}
  {{- with include "weft.clusterName" . }}{{ $_ = set $set "cluster-name" . }}{{ end -}}
  {{- $_ = set $set "unixsocket" "/dev/shm/weft.sock" -}}{{/* for the preStop hook */}}
{{- end -}}
{{- if eq .Values.mode "partitioned" -}}
  {{- $_ := set $set "cluster-replication-factor" .Values.replicationFactor -}}
{{- end -}}
{{- if .Values.sentinel.enabled -}}
  {{- $_ := set $set "sentinel-port" 26379 -}}
  {{- $_ = set $set "sentinel-replica-port" 26380 -}}
{{- end -}}
{{- if include "weft.namesPodsToClients" . -}}
  {{- $_ := set $set "cluster-preferred-endpoint-type" "hostname" -}}
{{- end -}}

{{- if .Values.tls.secret -}}
  {{- $authClients := include "weft.text" .Values.tls.authClients -}}
  {{- $_ := set $set "tls-cert-file" "/etc/weft/tls/tls.crt" -}}
  {{- $_ = set $set "tls-key-file" "/etc/weft/tls/tls.key" -}}
  {{- $_ = set $set "tls-auth-clients" $authClients -}}
  {{- if or (include "weft.hasTls" (list . "links")) (ne $authClients "no") -}}
    {{- $_ = set $set "tls-ca-cert-file" "/etc/weft/tls/ca.crt" -}}
  {{- end -}}
  {{- if .Values.tls.clients -}}
    {{- $_ = set $set "port" 0 -}}
    {{- $_ = set $set "tls-port" 6379 -}}
    {{- if .Values.sentinel.enabled }}{{ $_ = set $set "tls-sentinel" "yes" }}{{ end -}}
  {{- end -}}
  {{- if include "weft.hasTls" (list . "links") }}{{ $_ = set $set "tls-cluster" "yes" }}{{ end -}}
  {{- if .Values.tls.http }}{{ $_ = set $set "http-tls" "yes" }}{{ end -}}
{{- end -}}

{{- range $directive, $value := .Values.config -}}
  {{- if kindIs "slice" $value -}}
    {{- $words := list -}}
    {{- range $value }}{{ $words = append $words (include "weft.text" .) }}{{ end -}}
    {{- $_ := set $set $directive (join (has $directive (list "user" "rename-command") | ternary "\n" " ") $words) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- $_ := set $set $directive $value -}}
  {{- end -}}
{{- end -}}

{{- $hasWal := eq (get $set "appendonly" | include "weft.text" | lower) "yes" -}}
{{- $savesRdb := eq (get $set "save-rdb" | include "weft.text" | lower) "yes" -}}
{{- if and $hasWal (not $savesRdb) (not (hasKey $set "save")) -}}
  {{- /* Not "": a pod also saves when it stops, and keeps some persistence if its WAL is turned off elsewhere. */ -}}
  {{- $_ := set $set "save" "3600 1" -}}
{{- end -}}

{{- $variables := dict -}}
{{- range $directive, $value := $set -}}
  {{- $_ := set $variables (print "WEFT_" (upper $directive | replace "-" "_")) (include "weft.text" $value) -}}
{{- end -}}
{{- toYaml $variables -}}
{{- end -}}

{{/* A configuration file for each pod of sites.announce. Pods share their variables, and the image has no shell. */}}
{{- define "weft.nodeFiles" -}}
{{- range $index, $address := .Values.sites.announce }}
{{ include "weft.firstOrdinal" $ | add $index }}.conf: |
  cluster-announce-ip {{ $address.host }}
  cluster-announce-bus-port {{ $address.port | default 16379 | int }}
{{- end -}}
{{- end -}}
