{{/* Names, numbers and choices that several templates share. A condition yields "true" or nothing. */}}

{{- define "weft.name" -}}
{{- $release := .Release.Name -}}
{{- .Values.fullnameOverride | default (contains "weft" $release | ternary $release (print $release "-weft")) -}}
{{- end -}}

{{/*
The whole selector. It is the installation's name, not the chart's: the kustomize overlays were released with this one
label, cannot change it, and must not select the pods of a release beside them.
*/}}
{{- define "weft.selector" -}}
app.kubernetes.io/name: {{ include "weft.name" . | quote }}
{{- end -}}

{{- define "weft.labels" -}}
{{ include "weft.selector" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Takes the root and a suffix for the name. Ends within `labels`, so that the caller can add some. */}}
{{- define "weft.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ print (include "weft.name" $root) (last .) | quote }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "weft.labels" $root | nindent 4 }}
{{- end -}}

{{- define "weft.secretName" -}}
{{- .Values.existingSecret | default (include "weft.name" .) -}}
{{- end -}}

{{/*
Whether the Secret is left to the user although no existingSecret is named: `helm template` and Argo CD cannot see if
there is one. With access to a cluster, even an empty list of Secrets has a kind.
*/}}
{{- define "weft.cannotGenerateSecret" -}}
{{- $namespace := .Release.Namespace -}}
{{- if not (or .Values.existingSecret (lookup "v1" "Secret" $namespace (include "weft.name" .))) -}}
  {{- if not (lookup "v1" "Secret" $namespace "") }}true{{ end -}}
{{- end -}}
{{- end -}}

{{- define "weft.isCluster" -}}
{{- if ne .Values.mode "single" }}true{{ end -}}
{{- end -}}

{{/* Takes the root and one of "clients", "links" and "http". */}}
{{- define "weft.hasTls" -}}
{{- $root := first . -}}
{{- $applies := or (ne (last .) "links") (include "weft.isCluster" $root) -}}
{{- if and $root.Values.tls.secret (get $root.Values.tls (last .)) $applies }}true{{ end -}}
{{- end -}}

{{- define "weft.replicas" -}}
{{- if kindIs "invalid" .Values.replicas -}}
{{- include "weft.isCluster" . | empty | ternary 1 3 -}}
{{- else -}}
{{- int .Values.replicas -}}
{{- end -}}
{{- end -}}

{{/* A pod's number is its cluster-node-id, and 0 means "no cluster". */}}
{{- define "weft.firstOrdinal" -}}
{{- add1 .Values.sites.nodeIdOffset -}}
{{- end -}}

{{/* Whether Sentinel and cluster clients are given pods' names. A certificate has no pod address, and an address that
is announced for other sites leads only to the cluster port. */}}
{{- define "weft.namesPodsToClients" -}}
{{- if or (include "weft.hasTls" (list . "clients")) .Values.sites.announce }}true{{ end -}}
{{- end -}}
