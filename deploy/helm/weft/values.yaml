# The chart's values, with their defaults. docs/operate/kubernetes.md says how to install and operate it.

# The server's `topology`. docs/start/topology.md has the defaults that each one sets.
# consistent     All keys are home keys, and the WAL is synced before each reply. It needs a majority of the pods.
#                docs/operate/home-keys.md lists its differences from one Redis.
# active-active  Every pod holds all the data and takes writes by itself. Concurrent writes merge. Locks, rate limits
#                and queues need `cluster-home-keys` in `config`.
# partitioned    As active-active, but only `replicationFactor` pods hold each key.
# single         One server.
mode: consistent

# The number of pods: by default 3, or 1 in the mode `single`. 0 stops them all and keeps the volumes.
replicas: null

# The copies of each key in the mode `partitioned`.
replicationFactor: 2

# The name of the StatefulSet, the Service and the generated Secret, and the pods' label app.kubernetes.io/name.
# By default it is the release's name if that contains "weft", and otherwise RELEASE-weft.
fullnameOverride: ""

image:
  repository: weft
  tag: "" # by default the chart's appVersion
  pullPolicy: ""
  pullSecrets: [] # names of Secrets

# Any directive of docs/reference/configuration.md, such as `maxmemory-policy: allkeys-lru` for a cache. A change
# restarts the pods one by one. `user` and `rename-command` take lists. These end up in a ConfigMap: use `env` for
# secrets. You can override the topology's defaults, and these choices of the chart:
#
#   maxmemory               three quarters of the memory limit; in a cluster half of it, because a pod whose peers are
#                           away needs room for their backlog (cluster-backlog-size, a quarter of maxmemory). Small pods
#                           get less, so that 1.25 times maxmemory, the backlog and 32 MB fit
#   maxmemory-policy        noeviction: a full node rejects writes
#   save                    3600 1, because the WAL has the changes in between; the server's default without a WAL, or
#                           with save-rdb
#   cluster-name            weft in a new cluster. An upgrade keeps the name
#                           that is in use, or none
#   cluster-start-wait-ms   60000, because DNS can take 30 seconds to learn a pod's address. Raise it if your DNS
#                           caches longer, or if a missing key is worse than an unready pod
#   cluster-zone            in the mode `partitioned`, the label topology.kubernetes.io/zone of the pod's machine
config: {}

# More variables, as in a container's `env`. For example, an archive's credentials from a Secret.
env: []

# A Secret with the keys `password` and, for a cluster, `cluster-secret`. It may have `cluster-secret-previous` during
# a rotation. Without it the chart generates a Secret once, which no upgrade, rollback or uninstall touches.
# `helm template` and Argo CD cannot see that Secret, so they generate none: the pods wait until you create it.
existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. It turns TLS on. The certificate needs the
  # names that clients use: NAME.NAMESPACE.svc, and for Sentinel and cluster clients *.NAME-pods.NAMESPACE.svc.
  secret: ""
  clients: true # port 6379 and the Sentinel port speak only TLS
  # Links between pods, for which the certificate must allow both serverAuth and clientAuth. Pods that differ in this
  # cannot link: change it with `replicas: 0`.
  links: true
  http: false # the console, metrics and probes use HTTPS
  authClients: "no" # whether clients need a certificate from ca.crt: "no", "optional" or "yes"

sentinel:
  # Port 26379 behaves as a Redis Sentinel. The master's name is `mymaster`, or `sentinel-master-name` in `config`.
  enabled: false

# One cluster of several releases. Each needs the same mode, and an `existingSecret` with the same contents.
sites:
  # Pods are numbered from this plus one. The number is their cluster-node-id: unique in all sites, permanent, and at
  # most 63.
  nodeIdOffset: 0
  # HOST:PORT of pods in the other sites. In the mode `consistent` all of them must be up for the first election.
  extraSeeds: []
  # Where the other sites cannot reach pod addresses: for each pod in order, the address at which all peers reach it.
  # For example, {host: 203.0.113.7, port: 16379, annotations: {}}; only `host` is required, and it may be a name.
  # A change restarts the pods. Remove an entry only after its pod has gone.
  announce: []
  # LoadBalancer, NodePort or ClusterIP: gives each entry above a Service with its pod's name, port and annotations.
  serviceType: ""

# A pod runs one shard per CPU of the limit. Without a CPU limit set `shards` in `config`, and without a memory limit
# `maxmemory`. The memory request is the limit unless you set it. See docs/operate/sizing.md.
resources:
  requests:
    cpu: 250m
  limits:
    cpu: "2"
    memory: 1Gi

# Each pod's volume. Kubernetes does not let an upgrade change these.
storage:
  size: 5Gi # the last snapshot, the WAL written since, and the next snapshot
  className: "" # by default the cluster's default class

# The Service for clients.
service:
  type: ClusterIP
  # ClientIP sends all connections of a client to one pod, so that it reads its own writes outside home keys. A
  # LoadBalancer on AWS needs None.
  sessionAffinity: ClientIP
  annotations: {}

# Pods carry the annotations prometheus.io/scrape, port and path, unless the operator is enabled.
prometheusOperator:
  enabled: false # a PodMonitor; the operator's custom resources must be installed
  rules: true # and a PrometheusRule. Its alerts cover all releases, so one release with it is enough
  labels: {} # by which your Prometheus selects them. For kube-prometheus-stack: {release: ITS-RELEASE}

# Pods prefer different hosts and zones. ScheduleAnyway lets them share one; with enough machines, and zone labels on
# them, take DoNotSchedule.
spread: ScheduleAnyway
affinity: {} # merged over the chart's podAntiAffinity
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# An existing service account for the pods, such as one with a cloud role for the archive. By default a cluster gets
# its own. Either may read the StatefulSet's scale, by which a pod tells its removal from a restart.
serviceAccountName: ""

# By default 60, for the pause before SIGTERM and for saving. In a cluster it is 600, which limits a drain; a
# restart does not wait for it.
terminationGracePeriodSeconds: null

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# For files that a directive names, such as an `aclfile` or an archive's CA.
extraVolumes: []
extraVolumeMounts: []
