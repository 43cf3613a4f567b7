# For clients: the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: weft
spec:
  ports:
    - name: redis
      port: 6379
      targetPort: redis
---
# A name for each pod, weft-1.weft-pods and so on. Nodes need it to find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: weft-pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - name: redis
      port: 6379
      targetPort: redis
    - name: http
      port: 8379
      targetPort: http
