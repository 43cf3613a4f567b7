# For clients: the pods that are ready.
apiVersion: v1
kind: Service
{{ include "weft.metadata" (list . "") }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  selector:
    {{- include "weft.selector" . | nindent 4 }}
  {{- if not (include "weft.isCluster" .) }}
    # More replicas would be servers that know nothing of each other: clients stay with the first.
    apps.kubernetes.io/pod-index: "1"
  {{- else if eq (toString .Values.service.sessionAffinity) "None" }}
  sessionAffinity: None
  {{- else }}
  sessionAffinity: ClientIP # all connections of a client go to one node, so it reads what it has written
  sessionAffinityConfig:
    clientIP:
      timeoutSeconds: 86400 # since the client's last new connection; the most that Kubernetes allows
  {{- end }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    {{- if .Values.sentinel.enabled }}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    {{- end }}
---
# A name for each pod. Nodes need it to find each other before any is ready.
apiVersion: v1
kind: Service
{{ include "weft.metadata" (list . "-pods") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "weft.selector" . | nindent 4 }}
  ports:
    {{- if include "weft.isCluster" . }}
    - {name: cluster, port: 16379, targetPort: cluster}
    {{- end }}
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 8379, targetPort: http}
    {{- if .Values.sentinel.enabled }}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    {{- end }}
{{- if .Values.sites.serviceType }}
{{- range $index, $address := .Values.sites.announce }}
{{- $ordinal := include "weft.firstOrdinal" $ | add $index }}
---
# For other sites: one pod's cluster port.
apiVersion: v1
kind: Service
{{ include "weft.metadata" (list $ (print "-" $ordinal)) }}
  {{- with $address.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.sites.serviceType }}
  publishNotReadyAddresses: true
  selector:
    {{- include "weft.selector" $ | nindent 4 }}
    apps.kubernetes.io/pod-index: {{ quote $ordinal }}
  ports:
    - name: cluster
      port: {{ $address.port | default 16379 | int }}
      targetPort: cluster
      {{- if eq $.Values.sites.serviceType "NodePort" }}
      nodePort: {{ int $address.port }}
      {{- end }}
{{- end }}
{{- end }}
