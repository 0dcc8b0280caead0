{{/* Takes (list $ ROLE). The pod template of a StatefulSet. */}}
{{- define "conclave.pod" -}}
{{- $role := last . }}
{{- $ := first . }}
{{- $set := get $.Values (print $role "s") }}
{{- $name := print $.Release.Name "-" $role }}
{{- $labels := include "conclave.labels" . }}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not $.Values.openShift }}
  {{- $_ := set $security "fsGroup" 65532 }}
{{- end }}
{{- range $key, $value := $.Values.podSecurityContext }}
  {{- $_ := set $security $key $value }}
{{- end }}
{{- $unseal := include "conclave.unseal" $ | fromJson }}
{{- $config := deepCopy $.Values.config }}
{{- include "conclave.removeNulls" $config }}
{{- /* Not for the values of `unseal`: a pod must keep running until `keys rewrap` has applied its new key or method. */}}
{{- $restartsFor := list $config $.Values.voters.hostNames (not $.Values.ipv6) }}
{{- $annotations := dict "kubectl.kubernetes.io/default-container" "server" "checksum/config" (toJson $restartsFor | sha256sum) -}}
metadata:
  {{- range $field, $own := dict "Labels" (fromYaml $labels) "Annotations" $annotations }}
  {{- $given := get $set (print "pod" $field) | default dict }}
  {{- range $key, $_ := $given }}
    {{- if hasKey $own $key }}
      {{- fail (printf "%ss.pod%s contains %q, which the chart sets itself: remove it" $role $field $key) }}
    {{- end }}
  {{- end }}
  {{ lower $field }}: {{- merge $own $given | toYaml | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ $name }}
  # The token grants access to seeds. Keep it from the server, which users can configure to send it to Vault.
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ add $.Values.drainSeconds 30 }}
  {{- with $set.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
  nodeSelector: {{ toJson $set.nodeSelector }}
  tolerations: {{ toJson $set.tolerations }}
  topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- $labels | nindent 8 }}
  {{- if eq ($set.zoneSpread | default "preferred") "required" }}
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: DoNotSchedule
    labelSelector:
      matchLabels: {{- $labels | nindent 8 }}
  {{- else }}
  # With a second ScheduleAnyway constraint, the scheduler would also ignore the first on nodes without a zone.
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: topology.kubernetes.io/zone
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
  {{- end }}
  securityContext: {{ toJson $security }}
  initContainers:
  - name: set-up
    args:
    - kubernetes
    - set-up
    - --secret={{ $name }}-seeds
    - --first-voter={{ $.Release.Name }}-voter-0
    - --siblings=$(SIBLINGS)
    envFrom:
    - configMapRef: {name: {{ $.Release.Name }}-siblings}
    resources: {{ toJson $set.resources }}
    {{- include "conclave.container" $ | nindent 4 }}
    - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
    {{- with include "conclave.kmsMounts" $ | trim }}{{ nindent 4 . }}{{ end }}
  containers:
  - name: server
    args: [server]
    resources: {{ toJson $set.resources }}
    {{- include "conclave.container" $ | nindent 4 }}
    {{- with include "conclave.kmsMounts" $ | trim }}{{ nindent 4 . }}{{ end }}
    {{- if $.Values.backupSecret }}
    - {name: backup-secret, mountPath: /run/backup, readOnly: true}
    {{- end }}
    ports:
    - {name: https, containerPort: 8443}
    - {name: health, containerPort: 8444}
    - {name: peer, containerPort: 7443, protocol: UDP}
    # Replaying a long log can be slow. A sealed node is live but not ready, so it can wait for its KMS or for shares.
    startupProbe:
      httpGet: {path: /health/live, port: health}
      periodSeconds: 2
      failureThreshold: 1800
    livenessProbe:
      httpGet: {path: /health/live, port: health}
      timeoutSeconds: 5
      failureThreshold: 6
    readinessProbe:
      httpGet: {path: /health/ready, port: health}
      periodSeconds: 2
    lifecycle:
      preStop:
        exec:
          command: [conclave, cluster, drain, --wait={{ $.Values.drainSeconds }}]
  {{- if eq $role "voter" }}
  - name: seeds
    args:
    - kubernetes
    - issue-seeds
    - --voter-secret={{ $name }}-seeds
    - --follower-secret={{ $.Release.Name }}-follower-seeds
    - --follower-names={{ include "conclave.hostNames" (list $ "follower") }}
    {{- /* After `helm upgrade --reuse-values`, the values may lack `seeds`. */}}
    {{- $resources := dict "requests" (dict "cpu" "10m" "memory" "32Mi") }}
    resources: {{ dig "resources" $resources ($.Values.seeds | default dict) | toJson }}
    {{- include "conclave.container" $ | nindent 4 }}
    - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
  {{- end }}
  volumes:
  - name: token
    projected:
      sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
      - downwardAPI:
          items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
  - name: config
    configMap: {name: {{ $name }}}
  {{- if $unseal.hasMasterKey }}
  - name: master-key
    secret:
      secretName: {{ $.Values.masterKeySecret | default (print $.Release.Name "-master-key") }}
      defaultMode: 0440
  {{- end }}
  {{- with $unseal.secret }}
  - name: unseal-secret
    secret:
      secretName: {{ quote . }}
      defaultMode: 0440
  {{- end }}
  {{- with $unseal.audience }}
  # The API server rejects a token with this audience, so it grants no access to seeds.
  - name: unseal-token
    projected:
      sources:
      - serviceAccountToken: {path: token, audience: {{ quote . }}, expirationSeconds: 3600}
  {{- end }}
  {{- with $.Values.backupSecret }}
  - name: backup-secret
    secret:
      secretName: {{ quote . }}
      defaultMode: 0440
  {{- end }}
  {{- with $.Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
