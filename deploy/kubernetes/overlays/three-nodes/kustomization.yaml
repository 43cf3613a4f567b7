# Three nodes that all take writes: docs/operate/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - path: statefulset.yaml
  - path: services.yaml
configMapGenerator:
  - name: weft
    behavior: merge
    literals:
      - WEFT_CLUSTER_PORT=16379
      # The same for any number of pods from three on, and in any namespace.
      - WEFT_CLUSTER_SEEDS=weft-1.weft-pods:16379,weft-2.weft-pods:16379,weft-3.weft-pods:16379
      # A pod that reaches nobody serves what it has after this long, even nothing. DNS can lag by 30 seconds.
      - WEFT_CLUSTER_START_WAIT_MS=60000
      - WEFT_MAXMEMORY=512mb # half of the limit: a pod whose peers are away needs room for their backlog
