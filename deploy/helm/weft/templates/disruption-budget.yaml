# One pod at a time. A single node can be evicted, too: else it would block every drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "weft.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "weft.selector" . | nindent 6 }}
