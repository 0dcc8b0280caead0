{{- $siblings := list }}
{{- range $role, $set := dict "voter" .Values.voters "follower" .Values.followers }}
  {{- $name := print $.Release.Name "-" $role }}
  {{- range until (int $set.replicas) }}
    {{- $siblings = append $siblings (print $name "-seeds/" $name "-" .) }}
  {{- end }}
{{- end }}
# The list of pods is kept out of the pod templates, so that scaling does not restart existing pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-siblings
  labels: {{- include "conclave.labels" (list $ "voter") | nindent 4 }}
data:
  SIBLINGS: {{ join "," $siblings | quote }}
