{{- range $role := list "voter" "follower" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "conclave.labels" (list $ $role) | nindent 6 }}
{{- end }}
