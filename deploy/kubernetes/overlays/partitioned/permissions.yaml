# A pod may read how many replicas the StatefulSets of its namespace want, to tell a scale-in from a restart.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weft
  labels:
    app.kubernetes.io/name: weft
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft
  labels:
    app.kubernetes.io/name: weft
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale] # no resourceNames: kustomize would take `weft` for the ConfigMap, and add its hash
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft
  labels:
    app.kubernetes.io/name: weft
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft
subjects:
  - kind: ServiceAccount
    name: weft
