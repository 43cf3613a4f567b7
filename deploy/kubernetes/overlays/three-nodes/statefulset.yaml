apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weft
spec:
  replicas: 3
  template:
    spec:
      # The scheduler does not score the constraints below on machines that lack one of their labels. This rule
      # spreads the pods where there are no zone labels.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: weft
      # ScheduleAnyway lets three pods run on one machine. With enough machines take DoNotSchedule.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: weft
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: weft
      containers:
        - name: weft
          env:
            - name: WEFT_CLUSTER_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # Not the pod's name, which leads to its last address for as long as DNS remembers that.
            - name: WEFT_CLUSTER_ANNOUNCE_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: WEFT_CLUSTER_SECRET_FILE
              value: /etc/weft/secrets/cluster-secret
          ports:
            - name: cluster
              containerPort: 16379
