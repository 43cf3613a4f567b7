# Scraping and alerts for the Prometheus Operator, whose custom resources must be installed: docs/operate/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - pod-monitor.yaml
  - rules.yaml
patches:
  # A Prometheus that also follows the annotation would scrape each pod twice.
  - target: {kind: StatefulSet, labelSelector: app.kubernetes.io/name=weft}
    patch: |-
      - op: remove
        path: /spec/template/metadata/annotations/prometheus.io~1scrape
