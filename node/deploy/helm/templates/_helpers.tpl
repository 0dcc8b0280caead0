{{/* Unless they say otherwise, these take (list $ ROLE), where ROLE is "voter" or "follower". */}}

{{/* No version: selectors cannot be changed. */}}
{{- define "conclave.labels" -}}
app.kubernetes.io/name: conclave
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "conclave.service" -}}
{{ (first .).Release.Name }}{{ if eq (last .) "follower" }}-followers{{ end }}
{{- end }}

{{/* The names that clients use, with commas between them. */}}
{{- define "conclave.hostNames" -}}
{{- $root := first . }}
{{- $short := include "conclave.service" . }}
{{- $long := print $short "." $root.Release.Namespace }}
{{- $names := list (print $long ".svc") (print $long ".svc." $root.Values.clusterDomain) $long $short }}
{{- concat $names (get $root.Values (print (last .) "s")).hostNames | join "," }}
{{- end }}

{{/* Takes a map, and changes it. Helm removes a null only if it replaces another value, and TOML has no null. */}}
{{- define "conclave.removeNulls" -}}
{{- range $key, $value := . }}
  {{- if kindIs "invalid" $value }}
    {{- $_ := unset $ $key }}
  {{- else if kindIs "map" $value }}
    {{- include "conclave.removeNulls" $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes a value. toToml would write the whole numbers of a values file as 64.0. */}}
{{- define "conclave.tomlValue" -}}
{{- $parts := list }}
{{- if kindIs "map" . }}
  {{- range $key, $value := . }}
    {{- $parts = append $parts (print $key " = " (include "conclave.tomlValue" $value)) }}
  {{- end }}
  {{- print "{" (join ", " $parts) "}" }}
{{- else if kindIs "slice" . }}
  {{- range . }}{{ $parts = append $parts (include "conclave.tomlValue" .) }}{{ end }}
  {{- print "[" (join ", " $parts) "]" }}
{{- else }}
  {{- toRawJson . }}
{{- end }}
{{- end }}

{{/* Takes $. What all containers have in common. Ends with the mounts, so that more can follow. */}}
{{- define "conclave.container" -}}
{{- $repository := required "image.repository is empty: set it to the repository that contains the Conclave image" .Values.image.repository -}}
image: {{ print $repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- {name: CONCLAVE_CONFIG, value: "/etc/conclave/$(POD_NAME).toml"}
- {name: CREDENTIALS_DIRECTORY, value: /run/credentials}
volumeMounts:
- {name: data, mountPath: /var/lib/conclave}
- {name: config, mountPath: /etc/conclave, readOnly: true}
{{- if (include "conclave.unseal" . | fromJson).hasMasterKey }}
- {name: master-key, mountPath: /run/credentials, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}
