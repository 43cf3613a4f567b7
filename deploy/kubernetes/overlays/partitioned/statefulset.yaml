apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weft
spec:
  template:
    spec:
      serviceAccountName: weft
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 600 # the limit for a drain; a restart does not wait for it
      containers:
        - name: weft
          env:
            # Kubernetes copies this label from the machine to the pod. Without it the node has no zone.
            - name: WEFT_CLUSTER_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          lifecycle:
            # Drains the node if the StatefulSet no longer has this pod. The arguments are the StatefulSet's name, its
            # ordinals.start, and the seconds until the Service sends no more connections here.
            preStop:
              sleep: null
              exec:
                command: [weft-server, --pre-stop, weft, "1", "5"]
