apiVersion: v1
kind: ConfigMap
{{ include "weft.metadata" (list . "") }}
data:
  {{- include "weft.variables" . | nindent 2 }}
{{- if .Values.sites.announce }}
---
apiVersion: v1
kind: ConfigMap
{{ include "weft.metadata" (list . "-nodes") }}
data:
  {{- include "weft.nodeFiles" . | trim | nindent 2 }}
{{- end }}
