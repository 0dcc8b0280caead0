{{- range $role, $set := dict "voter" .Values.voters "follower" .Values.followers }}
{{- $name := print $.Release.Name "-" $role }}
{{- $labels := include "conclave.labels" (list $ $role) }}
{{- $pod := include "conclave.pod" (list $ $role) }}
{{- $strategy := $set.updateStrategy | default "RollingUpdate" }}
{{- /* The API server adds defaults to a template, so only a checksum can show whether an upgrade changes it. */}}
{{- $checksum := list $strategy (fromYaml $pod) | toJson | sha256sum }}
{{- if and (eq $role "voter") (eq $strategy "RollingUpdate") }}
  {{- include "conclave.checkRollingUpdate" (list $ $checksum) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
    app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  annotations:
    checksum/rollout: {{ quote $checksum }}
spec:
  replicas: {{ $set.replicas }}
  serviceName: {{ $name }}-pods
  # Start pods in parallel, because no voter becomes ready until a majority is running.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    # Helm can remove this field for OnDelete, which forbids it, only if the chart has set it.
    rollingUpdate: {{ eq $strategy "OnDelete" | ternary "null" "{partition: 0}" }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with $set.storage.className }}
      storageClassName: {{ . }}
      {{- end }}
      resources:
        requests: {storage: {{ $set.storage.size }}}
{{- end }}
