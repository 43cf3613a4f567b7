apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: weft
  labels:
    app.kubernetes.io/name: weft
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: weft
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      relabelings:
        # By default `instance` is the pod's address, and each restart would begin new series.
        - sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name]
          separator: /
          targetLabel: instance
