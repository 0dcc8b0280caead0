{{- $config := deepCopy .Values.config }}
{{- include "conclave.removeNulls" $config }}
{{- if .Values.backupSecret }}
  {{- $to := dig "backup" "to" "" $config | required "backupSecret is set, but config.backup.to is empty: set it to the backup destination" }}
  {{- $files := dict "key_file" "/run/backup/backup.key" }}
  {{- if and (contains "://" $to) (eq (dig "backup" "credentials" "file" $config) "file") }}
    {{- $_ := set $files "credentials_file" "/run/backup/credentials" }}
  {{- end }}
  {{- $_ := merge $config.backup $files }}
{{- else if and $config.backup (not $config.backup.key_file) }}
  {{- fail "config.backup is set, but backupSecret is empty: set it to the name of the Secret that contains the backup key" }}
{{- end }}
{{- $any := .Values.ipv6 | default false | ternary "[::]" "0.0.0.0" }}
{{- with dig "api" "crl_listen" "" $config | toString }}
  {{- $port := trimPrefix (print $any ":") . }}
  {{- if or (eq $port .) (not (regexMatch "^[0-9]+$" $port)) (has $port (list "7443" "8443" "8444")) }}
    {{- fail (printf "config.api.crl_listen is %q: set it to %s:PORT, with a port other than 7443, 8443 and 8444" . $any) }}
  {{- end }}
{{- end }}
{{- $unseal := include "conclave.unseal" . | fromJson }}
{{- $installed := include "conclave.installedUnseal" . | fromJson }}
{{- range $role, $set := dict "voter" .Values.voters "follower" .Values.followers }}
{{- $name := print $.Release.Name "-" $role }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "conclave.labels" (list $ $role) | nindent 4 }}
  {{- with $unseal.migration }}
  annotations:
    checksum/migration: {{ quote . }}
  {{- end }}
data:
  {{- range until (int $set.replicas) }}
  {{- $pod := print $name "-" . }}
  {{- $host := print $pod "." $name "-pods." $.Release.Namespace ".svc." $.Values.clusterDomain }}
  {{- $method := $unseal.kms }}
  {{- if or (not $method) (has $pod $unseal.masterKeyPods) }}
    {{- $method = dict "by" "key" "credential" "master.key" }}
  {{- end }}
  {{- /* A pod that restarts with another method before `keys rewrap` cannot unseal. */}}
  {{- $before := get $installed.methods $pod | default $method.by }}
  {{- if and (ne $before $method.by) (not (and $unseal.migration (eq $unseal.migration $installed.migration))) }}
    {{- fail (printf "this upgrade would restart %s with the unseal method %q, but it uses %q: first upgrade with unseal.migrating=true and every pod that uses the master key Secret in unseal.masterKeyPods, and then change only that list (see \"Change the unseal method\" in the manual)" $pod $method.by $before) }}
  {{- end }}
  {{- $fixed := dict
    "node" (dict "name" $pod "data" "/var/lib/conclave/data")
    "unseal" $method
    "peer" (dict "listen" (print $any ":7443") "advertise" (print $host ":7443"))
    "api" (dict "listen" (print $any ":8443") "url" (print "https://" $host ":8443") "health_listen" (print $any ":8444"))
    "tls" (dict "names" (include "conclave.hostNames" (list $ "voter") | splitList ",")) }}
  {{ $pod }}.toml: |
    {{- range $section, $settings := mergeOverwrite (deepCopy $config) $fixed }}
    [{{ $section }}]
    {{- range $key, $value := $settings }}
    {{ $key }} = {{ include "conclave.tomlValue" $value }}
    {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
