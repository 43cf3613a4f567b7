apiVersion: v1
kind: Service
metadata:
  name: weft
spec:
  sessionAffinity: ClientIP # all connections of a client go to one node, so it reads what it has written
  sessionAffinityConfig:
    clientIP:
      timeoutSeconds: 86400 # since the client's last new connection; the most that Kubernetes allows
---
apiVersion: v1
kind: Service
metadata:
  name: weft-pods
spec:
  ports:
    - name: cluster
      port: 16379
      targetPort: cluster
