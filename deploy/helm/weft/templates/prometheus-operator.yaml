{{- $operator := .Values.prometheusOperator }}
{{- if $operator.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "weft.metadata" (list . "") }}
    {{- with $operator.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "weft.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      {{- if include "weft.hasTls" (list . "http") }}
      scheme: https
      tlsConfig:
        serverName: {{ include "weft.name" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ quote .Values.tls.secret }}, key: ca.crt}
      {{- end }}
      relabelings:
        # By default `instance` is the pod's address, and each restart would begin new series.
        - sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name]
          separator: /
          targetLabel: instance
{{- if $operator.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "weft.metadata" (list . "") }}
    {{- with $operator.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "generated/alerts.yml" | trim | nindent 2 }}
{{- end }}
{{- end }}
