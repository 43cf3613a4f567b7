# Three nodes that all take writes: docs/kubernetes.md.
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
      # A node that is cut off takes about eight times the backlog beside maxmemory.
      - WEFT_CLUSTER_BACKLOG_SIZE=32mb
      - WEFT_MAXMEMORY=512mb
