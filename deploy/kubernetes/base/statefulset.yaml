apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weft
spec:
  replicas: 1
  serviceName: weft-pods
  ordinals:
    start: 1 # a pod's number is its cluster-node-id, and 0 means "no cluster"
  podManagementPolicy: Parallel # a starting node waits for the others, so they must not wait for it
  template:
    metadata:
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8379"
        prometheus.io/path: /metrics
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60 # for the pause of preStop, and for saving
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: weft
          image: weft
          envFrom:
            - configMapRef:
                name: weft
          env:
            # A file, since an empty one stops the start. An empty variable would mean "no password".
            - name: WEFT_REQUIREPASS_FILE
              value: /etc/weft/secrets/password
          ports:
            - name: redis
              containerPort: 6379
            - name: http
              containerPort: 8379
          # Not /health/ready: a node that loads its data or waits for its cluster must not be killed.
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              sleep: {seconds: 5} # it serves on until the Service sends no more connections here
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {cpu: "2", memory: 1Gi} # a shard for each CPU
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: secrets
              mountPath: /etc/weft/secrets
              readOnly: true
      volumes:
        - name: secrets
          secret:
            secretName: weft
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 5Gi # the last snapshot, the WAL written since, and the next snapshot
