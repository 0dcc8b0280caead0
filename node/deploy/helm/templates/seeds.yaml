{{- range $role := list "voter" "follower" }}
{{- $name := print $.Release.Name "-" $role }}
---
# Pods request and receive their seeds here.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-seeds
  annotations:
    # This Secret records that the cluster exists, so it must be kept as long as the volumes.
    helm.sh/resource-policy: keep
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- with ($.Values.serviceAccount | default dict).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, patch]
  resourceNames:
  - {{ $.Release.Name }}-follower-seeds
  {{- if eq $role "voter" }}
  - {{ $.Release.Name }}-voter-seeds
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace | quote }}}
{{- end }}
