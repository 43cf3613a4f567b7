{{- include "weft.check" . }}
{{- $name := include "weft.name" . }}
{{- $isCluster := include "weft.isCluster" . | eq "true" }}
{{- $graceSeconds := .Values.terminationGracePeriodSeconds | default (ternary 600 60 $isCluster) }}
{{- $isHttps := include "weft.hasTls" (list . "http") }}
{{- $probed := $isHttps | empty | ternary "port: http" "port: http, scheme: HTTPS" }}
{{- $selector := dict "matchLabels" (include "weft.selector" . | fromYaml) }}
{{- $settings := print (include "weft.variables" .) (include "weft.nodeFiles" .) }}
{{- /* The kubelet's event for a missing Secret names the volume. It is all that a user of Argo CD gets to see. */}}
{{- $secrets := include "weft.cannotGenerateSecret" . | empty
    | ternary "secrets" "create-this-secret-with-keys-password-and-cluster-secret" }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "weft.metadata" (list . "") }}
spec:
  replicas: {{ include "weft.replicas" . }}
  serviceName: {{ $name }}-pods
  ordinals:
    start: {{ include "weft.firstOrdinal" . }}
  podManagementPolicy: Parallel # a starting node waits for the others, so they must not wait for it
  selector:
    {{- toYaml $selector | nindent 4 }}
  template:
    metadata:
      labels:
        {{- include "weft.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- $annotations := dict "checksum/config" (sha256sum $settings) }}
      {{- $_ := set $annotations "prometheus.io/port" "8379" }}
      {{- $_ = set $annotations "prometheus.io/path" "/metrics" }}
      {{- if $isHttps }}{{ $_ = set $annotations "prometheus.io/scheme" "https" }}{{ end }}
      {{- /* A Prometheus that follows both the PodMonitor and the annotation would scrape each pod twice. */}}
      {{- if not .Values.prometheusOperator.enabled }}{{ $_ = set $annotations "prometheus.io/scrape" "true" }}{{ end }}
      annotations:
        {{- mergeOverwrite $annotations .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- with .Values.serviceAccountName | default (ternary $name "" $isCluster) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: {{ $isCluster }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int $graceSeconds }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with get $.Values $field }}{{ dict $field . | toYaml | nindent 6 }}{{ end }}
      {{- end }}
      {{- $affinity := dict }}
      {{- if $isCluster }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: {{ $.Values.spread }}
          labelSelector:
            {{- toYaml $selector | nindent 12 }}
        {{- end }}
      {{- /* The scheduler does not score those constraints on machines that lack one of their labels. This rule
             spreads the pods where there are no zone labels. */}}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
      {{- $rules := list (dict "weight" 100 "podAffinityTerm" $term) }}
      {{- $_ = set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $rules) }}
      {{- end }}
      {{- with mergeOverwrite $affinity .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: weft
          {{- $tag := .Values.image.tag | default .Chart.AppVersion | include "weft.text" }}
          image: {{ print .Values.image.repository ":" $tag | quote }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          {{- if .Values.sites.announce }}
          args: ["/etc/weft/nodes/$(WEFT_CLUSTER_NODE_ID).conf"]
          {{- end }}
          envFrom:
            - configMapRef:
                name: {{ quote $name }}
          env:
            {{- if and (eq .Values.mode "partitioned") (not (get .Values.config "cluster-zone")) }}
            # Kubernetes copies this label from the machine to the pod. Without it the node has no zone.
            - name: WEFT_CLUSTER_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- if $isCluster }}
            - name: WEFT_CLUSTER_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- if not .Values.sites.announce }}
            # Not the pod's name, which leads to its last address for as long as DNS remembers that.
            - name: WEFT_CLUSTER_ANNOUNCE_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            {{- end }}
            - name: WEFT_CLUSTER_SECRET_FILE
              value: /etc/weft/secrets/cluster-secret
            {{- end }}
            # A file, since an empty one stops the start. An empty variable would mean "no password".
            - name: WEFT_REQUIREPASS_FILE
              value: /etc/weft/secrets/password
            {{- if $isCluster }}
            # Not a file, since the key exists only during a rotation.
            - name: WEFT_CLUSTER_SECRET_PREVIOUS
              valueFrom:
                secretKeyRef:
                  name: {{ include "weft.secretName" . | quote }}
                  key: cluster-secret-previous
                  optional: true
            {{- end }}
            {{- if and (include "weft.namesPodsToClients" .) (not (get .Values.config "cluster-announce-hostname")) }}
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: WEFT_CLUSTER_ANNOUNCE_HOSTNAME
              value: $(POD_NAME).{{ $name }}-pods.{{ .Release.Namespace }}.svc
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            {{- if $isCluster }}
            - {name: cluster, containerPort: 16379}
            {{- end }}
            - {name: redis, containerPort: 6379}
            - {name: http, containerPort: 8379}
            {{- if .Values.sentinel.enabled }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
          # Not /health/ready: a node that loads its data or waits for its cluster must not be killed.
          startupProbe:
            httpGet: {path: /health/live, {{ $probed }}}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /health/live, {{ $probed }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /health/ready, {{ $probed }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            # The pod serves on for five seconds, until the Service sends no more connections here.
            preStop:
              {{- if $isCluster }}
              # If the StatefulSet no longer has it, it also drains and leaves the cluster. Otherwise its partitions, or
              # its vote for the home, would be missed: CONFIG SET can bring a factor or home keys to any mode.
              exec:
                command: [weft-server, --pre-stop, {{ quote $name }}, {{ include "weft.firstOrdinal" . | quote }}, "5"]
              {{- else }}
              sleep: {seconds: 5}
              {{- end }}
          {{- $resources := deepCopy .Values.resources }}
          {{- with dig "limits" "memory" "" $resources }}
          {{- $_ = merge $resources (dict "requests" (dict "memory" .)) }}
          {{- end }}
          resources:
            {{- toYaml $resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: {{ $secrets }}, mountPath: /etc/weft/secrets, readOnly: true}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/weft/tls, readOnly: true}
            {{- end }}
            {{- if .Values.sites.announce }}
            - {name: nodes, mountPath: /etc/weft/nodes, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: {{ $secrets }}
          secret: {secretName: {{ include "weft.secretName" . | quote }}, defaultMode: 0440}
        {{- with .Values.tls.secret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.sites.announce }}
        - name: nodes
          configMap: {name: {{ $name }}-nodes}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  # No upgrade can change these, so they have only the selector's label.
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "weft.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
