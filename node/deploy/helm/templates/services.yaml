{{- range $role, $set := dict "voter" .Values.voters "follower" .Values.followers }}
{{- $labels := include "conclave.labels" (list $ $role) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "conclave.service" (list $ $role) }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{ toJson $set.service.annotations }}
spec:
  type: {{ $set.service.type }}
  selector: {{- $labels | nindent 4 }}
  ports:
  - {name: https, port: 443, targetPort: https}
  {{- with dig "api" "crl_listen" "" $.Values.config }}
  - {name: crl, port: 80, targetPort: {{ toString . | splitList ":" | last | int }}}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $role }}-pods
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
  - {name: https, port: 8443}
  - {name: peer, port: 7443, protocol: UDP}
{{- end }}
