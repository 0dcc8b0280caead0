{{- range $role, $set := dict "voter" .Values.voters "follower" .Values.followers }}
{{- $name := print $.Release.Name "-" $role }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "conclave.labels" (list $ $role) | nindent 4 }}
data:
  {{- range until (int $set.replicas) }}
  {{- $pod := print $name "-" . }}
  {{- $host := print $pod "." $name "-pods." $.Release.Namespace ".svc." $.Values.clusterDomain }}
  {{- $fixed := dict
    "node" (dict "name" $pod "data" "/var/lib/conclave/data")
    "unseal" (dict "by" "key" "credential" "master.key")
    "peer" (dict "listen" "0.0.0.0:7443" "advertise" (print $host ":7443"))
    "api" (dict "listen" "0.0.0.0:8443" "url" (print "https://" $host ":8443") "health_listen" "0.0.0.0:8444")
    "tls" (dict "names" (include "conclave.hostNames" (list $ "voter") | splitList ",")) }}
  {{ $pod }}.toml: |
    {{- range $section, $settings := mergeOverwrite (deepCopy $.Values.config) $fixed }}
    [{{ $section }}]
    {{- range $key, $value := $settings }}
    {{ $key }} = {{ include "conclave.tomlValue" $value }}
    {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
