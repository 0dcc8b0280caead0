{{/* Unless they say otherwise, these take $. After `helm upgrade --reuse-values`, the values may lack `unseal`. */}}

{{/*
Validates `unseal`, and returns it as JSON with these fields:
  kms            the section [unseal] of the pods that use the KMS, or {} for the method "key"
  audience       the audience of the projected token, or "" if none is needed
  secret         the Secret with files for the KMS, or ""
  hasMasterKey   whether the master key Secret is mounted
  masterKeyPods  the pods that use it although there is a KMS
  migration      during a migration, a checksum of everything that could restart pods; otherwise ""
*/}}
{{- define "conclave.unseal" -}}
{{- $given := .Values.unseal | default dict }}
{{- $method := $given.method | default "key" }}
{{- $kms := dict }}
{{- range $name, $value := $given.settings }}
  {{- if $value }}{{ $_ := set $kms $name $value }}{{ end }}
{{- end }}
{{- $audience := "" }}
{{- if eq $method "key" }}
  {{- range $name := list "settings" "secret" "tokenAudience" "migrating" "masterKeyPods" }}
    {{- if get $given $name }}
      {{- fail (printf "unseal.%s is set, but unseal.method is \"key\": remove it, or set unseal.method to a KMS method" $name) }}
    {{- end }}
  {{- end }}
{{- else }}
  {{- if .Values.config.unseal }}
    {{- fail "config.unseal is set: move its settings to unseal.settings" }}
  {{- end }}
  {{- $rules := get (include "conclave.kmsMethods" . | fromYaml) $method }}
  {{- $name := $kms.credentials | default $rules.default | default "" }}
  {{- if not (hasKey $rules.sources $name) }}
    {{- fail (printf "unseal.settings.credentials is %q: for %s, set it to one of %s" $name $method (keys $rules.sources | sortAlpha | join ", ")) }}
  {{- end }}
  {{- $source := get $rules.sources $name }}
  {{- $required := concat $rules.required ($source.required | default list) }}
  {{- if and (eq $method "awskms") (not (hasPrefix "arn:" ($kms.key | default ""))) }}
    {{- $required = append $required "region" }}
  {{- end }}
  {{- range $required }}
    {{- if not (get $kms .) }}
      {{- fail (printf "unseal.settings.%s is empty: %s with the credentials %q requires it" . $method $name) }}
    {{- end }}
  {{- end }}
  {{- if and $source.entry (not (get $kms $source.setting)) }}
    {{- if not $given.secret }}
      {{- fail (printf "unseal.secret is empty: the credentials %q require a Secret with the entry %q" $name $source.entry) }}
    {{- end }}
    {{- $_ := set $kms $source.setting (print "/run/unseal/" $source.entry) }}
  {{- end }}
  {{- if and (hasPrefix "/run/unseal/" ($kms.ca_file | default "")) (not $given.secret) }}
    {{- fail (printf "unseal.secret is empty: set it to the Secret that contains %s" (base $kms.ca_file)) }}
  {{- end }}
  {{- if and $source.audience (not $kms.token_file) }}
    {{- $audience = $given.tokenAudience | default $source.audience }}
    {{- $_ := set $kms "token_file" "/run/unseal-token/token" }}
  {{- else if $given.tokenAudience }}
    {{- fail "unseal.tokenAudience is set, but these settings use no projected token: remove it, or change unseal.settings.credentials" }}
  {{- end }}
  {{- if contains "kubernetes.default.svc" $audience }}
    {{- fail (printf "unseal.tokenAudience is %q, so the KMS could use the token to read seeds: choose an audience that the API server does not accept" $audience) }}
  {{- end }}
  {{- $_ := set $kms "by" $method }}
{{- end }}
{{- range $pod := $given.masterKeyPods }}
  {{- if not $given.migrating }}
    {{- fail "unseal.masterKeyPods is set, but unseal.migrating is false: set it to true until every pod uses the same method" }}
  {{- end }}
  {{- $isKnown := false }}
  {{- range $role, $set := dict "voter" $.Values.voters "follower" $.Values.followers }}
    {{- range until (int $set.replicas) }}
      {{- $isKnown = or $isKnown (eq $pod (print $.Release.Name "-" $role "-" .)) }}
    {{- end }}
  {{- end }}
  {{- if not $isKnown }}
    {{- fail (printf "unseal.masterKeyPods contains %q, which is not a pod of this release: use names such as %s-voter-0" $pod $.Release.Name) }}
  {{- end }}
{{- end }}
{{- $migration := "" }}
{{- if $given.migrating }}
  {{- $migration = list .Chart.Version .Chart.AppVersion (omit .Values "unseal") $kms $audience ($given.secret | default "") | toJson | sha256sum }}
{{- end }}
{{- dict "kms" $kms "audience" $audience "secret" ($given.secret | default "") "migration" $migration
  "hasMasterKey" (or (not $kms) (not (not $migration))) "masterKeyPods" ($given.masterKeyPods | default list) | toJson }}
{{- end }}

{{/*
The settings that each method and each source of credentials require. A source reads either a projected token with
`audience`, or the `entry` of unseal.secret through `setting`, or no file.
*/}}
{{- define "conclave.kmsMethods" -}}
transit:
  required: [endpoint, key]
  default: token
  sources:
    token: {entry: token, setting: token_file}
    approle: {entry: secret-id, setting: credentials_file, required: [role_id]}
    jwt: {audience: vault, required: [role]}
awskms:
  required: [key]
  default: file
  sources:
    file: {entry: credentials, setting: credentials_file}
    instance: {}
    web-identity: {audience: sts.amazonaws.com, required: [role_arn]}
    eks-pod: {audience: pods.eks.amazonaws.com}
azurekeyvault:
  required: [endpoint, key]
  sources:
    instance: {}
    web-identity: {audience: "api://AzureADTokenExchange", required: [client_id, tenant_id]}
gcpckms:
  required: [key]
  sources:
    instance: {}
{{- end }}

{{/*
Returns JSON about the installed release: the unseal method in each pod's configuration, and `migration` as above.
Both are empty for `helm template`, which cannot look them up.
*/}}
{{- define "conclave.installedUnseal" -}}
{{- $methods := dict }}
{{- $migration := "" }}
{{- range $role := list "voter" "follower" }}
  {{- $map := lookup "v1" "ConfigMap" $.Release.Namespace (print $.Release.Name "-" $role) }}
  {{- $migration = dig "metadata" "annotations" "checksum/migration" $migration $map }}
  {{- range $file, $text := $map.data }}
    {{- with regexFind "(?s)\\[unseal\\].*?\\nby = \"\\w+" $text }}
      {{- $_ := set $methods (trimSuffix ".toml" $file) (splitList "\"" . | last) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- dict "methods" $methods "migration" $migration | toJson }}
{{- end }}

{{/* The mounts of the containers that call the KMS. */}}
{{- define "conclave.kmsMounts" -}}
{{- $unseal := include "conclave.unseal" . | fromJson }}
{{- if $unseal.secret }}
- {name: unseal-secret, mountPath: /run/unseal, readOnly: true}
{{- end }}
{{- if $unseal.audience }}
- {name: unseal-token, mountPath: /run/unseal-token, readOnly: true}
{{- end }}
{{- end }}
