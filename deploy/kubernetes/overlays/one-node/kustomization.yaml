# One node with a volume: docs/operate/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  # More replicas would be servers that know nothing of each other: clients stay with the first.
  - patch: |-
      apiVersion: v1
      kind: Service
      metadata:
        name: weft
      spec:
        selector:
          apps.kubernetes.io/pod-index: "1"
