# What all overlays share: docs/operate/kubernetes.md. The Secret `weft` is not here, so that no password is a default.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
  - services.yaml
  - disruption-budget.yaml
images:
  - name: weft
    newTag: 0.3.0
configMapGenerator:
  # Any directive, as WEFT_<DIRECTIVE>. The name gets a hash, so a change restarts the pods one by one.
  - name: weft
    literals:
      - WEFT_MAXMEMORY=768mb # three quarters of the container's limit
      - WEFT_MAXMEMORY_POLICY=noeviction # for a cache: allkeys-lru
      - WEFT_APPENDONLY=yes
      - WEFT_HTTP_PORT=8379
labels:
  - pairs:
      app.kubernetes.io/name: weft
    includeSelectors: true
