{{- /*
The generated Secret is a hook that exists only while there is no such Secret. So it is no part of the release: a
rollback cannot bring back a password that was rotated, and an uninstall leaves it with the volumes.
*/ -}}
{{- $name := include "weft.secretName" . }}
{{- $found := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if $found }}
  {{- range include "weft.isCluster" . | empty | ternary (list "password") (list "password" "cluster-secret") }}
    {{- if not (dig "data" . "" $found) }}{{ fail (printf "the Secret %s lacks the key %s" $name .) }}{{ end }}
  {{- end }}
{{- else if include "weft.cannotGenerateSecret" . }}
# This rendering has no access to the cluster, so it generates no Secret: it might replace the one that is in use.
# If there is none yet, the pods wait until you create it:
#
#   kubectl --namespace {{ .Release.Namespace }} create secret generic {{ $name }} \
#       --from-literal=password="$(openssl rand -hex 16)" --from-literal=cluster-secret="$(openssl rand -hex 32)"
{{- else if not .Values.existingSecret }}
apiVersion: v1
kind: Secret
{{ include "weft.metadata" (list . "") }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  password: {{ randAlphaNum 32 | b64enc }}
  cluster-secret: {{ randAlphaNum 48 | b64enc }}
{{- end }}
