{{- if and (include "conclave.unseal" . | fromJson).hasMasterKey (not .Values.masterKeySecret) }}
{{- $name := print .Release.Name "-master-key" }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
{{- /* A release that uses only a KMS needs a new key to move away from it. */}}
{{- $installed := include "conclave.installedUnseal" . | fromJson }}
{{- $isUnused := and $installed.methods (not $installed.migration) (not (has "key" (values $installed.methods))) }}
{{- if and .Release.IsUpgrade (not $existing) (not $isUnused) }}
{{- fail (print "Secret " $name " was not found, and a new key cannot decrypt the existing volumes: restore the Secret, or set masterKeySecret") }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations:
    # The volumes outlive the release, and cannot be decrypted without this key. After a move to a KMS, earlier
    # backups still need it.
    helm.sh/resource-policy: keep
immutable: true
data:
  master.key: {{ dig "data" "master.key" (randBytes 32 | sha256sum | b64enc) $existing }}
{{- end }}
