{{- if include "weft.isCluster" . }}
{{- $name := include "weft.name" . | quote }}
# A pod may read how many replicas its StatefulSet wants, to tell a scale-in from a restart.
{{- if not .Values.serviceAccountName }}
apiVersion: v1
kind: ServiceAccount
{{ include "weft.metadata" (list . "") }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "weft.metadata" (list . "") }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "weft.metadata" (list . "") }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ .Values.serviceAccountName | default (include "weft.name" .) | quote }}
{{- end }}
