# Three or more nodes, of which two hold each key: docs/operate/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../three-nodes
  - permissions.yaml
patches:
  - path: statefulset.yaml
configMapGenerator:
  - name: weft
    behavior: merge
    literals:
      - WEFT_CLUSTER_REPLICATION_FACTOR=2
      - WEFT_CLUSTER_GRACE_MS=300000 # for a pod to move to another machine with its volume, and load its data
      - WEFT_UNIXSOCKET=/dev/shm/weft.sock # for the preStop hook
