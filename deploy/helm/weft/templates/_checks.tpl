{{/* What values.schema.json cannot say: values that contradict each other. Yields nothing, or fails. */}}

{{- define "weft.check" -}}
{{- $name := include "weft.name" . -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) -}}
  {{- fail (print "the name " $name " must begin with a letter, and have at most 52 lower-case letters, digits and "
      "hyphens; rename the release or set fullnameOverride") -}}
{{- end -}}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" -}}
  {{- if hasKey $.Values.podLabels . }}{{ fail (print "podLabels: the chart sets " .) }}{{ end -}}
{{- end -}}
{{- if not (or (dig "limits" "cpu" "" .Values.resources) .Values.config.shards) -}}
  {{- fail "set resources.limits.cpu or config.shards, or each pod runs a shard for every CPU of its machine" -}}
{{- end -}}
{{- include "weft.checkMembers" . -}}
{{- include "weft.checkScaleDown" . -}}
{{- include "weft.checkTls" . -}}
{{- include "weft.checkConfig" . -}}
{{- end -}}

{{- define "weft.checkMembers" -}}
{{- $replicas := include "weft.replicas" . | int -}}
{{- $mode := .Values.mode -}}
{{- $sites := .Values.sites -}}
{{- $factor := int .Values.replicationFactor -}}
{{- if eq $mode "single" -}}
  {{- if gt $replicas 1 -}}
    {{- fail "the mode single has one pod: more would know nothing of each other" -}}
  {{- else if or $sites.nodeIdOffset $sites.extraSeeds $sites.announce -}}
    {{- fail "the mode single has no sites" -}}
  {{- end -}}
{{- else if $sites.extraSeeds -}}
  {{- if not .Values.existingSecret -}}
    {{- fail "sites.extraSeeds needs existingSecret: all sites must have the same cluster-secret" -}}
  {{- end -}}
{{- else if $replicas -}}
  {{- $least := get (dict "consistent" 3 "active-active" 2 "partitioned" (max 2 $factor)) $mode | int -}}
  {{- if lt $replicas $least -}}
    {{- fail (printf "replicas is %d, but the mode %s needs at least %d here" $replicas $mode $least) -}}
  {{- end -}}
{{- end -}}
{{- if and (ne $mode "partitioned") (ne $factor 2) -}}
  {{- fail "replicationFactor needs the mode partitioned" -}}
{{- end -}}
{{- if gt (add $sites.nodeIdOffset $replicas) 63 -}}
  {{- fail "sites.nodeIdOffset plus replicas exceeds 63, the highest node ID" -}}
{{- end -}}
{{- if and (or $sites.announce $sites.serviceType) (lt (len $sites.announce) $replicas) -}}
  {{- fail (printf "sites.announce needs an entry for each of the %d pods" $replicas) -}}
{{- end -}}
{{- range $sites.announce -}}
  {{- if and (eq $sites.serviceType "NodePort") (not .port) -}}
    {{- fail "with the serviceType NodePort, each entry of sites.announce needs its node port as `port`" -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
A write to a home key is safe once a majority has it, so the pods that remain must be a majority. Other sites, and
patterns from CONFIG SET, are not known.
*/}}
{{- define "weft.checkScaleDown" -}}
{{- $hasHome := or (eq .Values.mode "consistent") (get .Values.config "cluster-home-keys") -}}
{{- if and $hasHome (not .Values.sites.extraSeeds) -}}
  {{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "weft.name" .) -}}
  {{- $before := dig "spec" "replicas" 0 $running | int -}}
  {{- $replicas := include "weft.replicas" . | int -}}
  {{- if and $replicas (le (mul 2 $replicas) $before) -}}
    {{- fail (printf "going from %d pods to %d could lose writes; scale to %d first" $before $replicas
        (div $before 2 | add1)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "weft.checkTls" -}}
{{- $tls := .Values.tls -}}
{{- $authClients := include "weft.text" $tls.authClients -}}
{{- if not $tls.secret -}}
  {{- if or $tls.http (ne $authClients "no") }}{{ fail "tls.http and tls.authClients need tls.secret" }}{{ end -}}
{{- else if not (or $tls.clients $tls.http (include "weft.hasTls" (list . "links"))) -}}
  {{- fail "tls.secret is set, but nothing uses it: enable tls.clients, tls.links or tls.http" -}}
{{- else if and $tls.http (eq $authClients "yes") -}}
  {{- fail "tls.http does not go with tls.authClients yes: the kubelet's probes have no certificate" -}}
{{- end -}}
{{- end -}}

{{/* The server only warns of a misspelt variable, so the names are checked here. */}}
{{- define "weft.checkConfig" -}}
{{- $known := .Files.Lines "generated/directives.txt" -}}
{{- $owners := dict
    "existingSecret" (list "requirepass" "cluster-secret" "cluster-secret-previous")
    "mode" (list "topology")
    "replicationFactor" (list "cluster-replication-factor")
    "sentinel.enabled" (list "sentinel-port" "sentinel-replica-port")
    "sites" (list "cluster-node-id" "cluster-seeds" "cluster-announce-ip" "cluster-announce-bus-port")
    "tls" (list "tls-port" "tls-cluster" "tls-sentinel" "http-tls" "tls-auth-clients"
        "tls-cert-file" "tls-key-file") -}}
{{- range $directive, $_ := .Values.config -}}
  {{- range $value, $directives := $owners -}}
    {{- if has $directive $directives }}{{ fail (printf "config.%s: use the value %s" $directive $value) }}{{ end -}}
  {{- end -}}
  {{- if has $directive (list "port" "http-port" "cluster-port" "dir") -}}
    {{- fail (printf "config.%s: the chart's Services, probes and volumes depend on it" $directive) -}}
  {{- else if not (has $directive $known) -}}
    {{- fail (printf "config.%s: weft %s has no such directive" $directive $.Chart.AppVersion) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
