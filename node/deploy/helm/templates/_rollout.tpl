{{/*
Takes (list $ CHECKSUM). Fails if this upgrade starts a rolling update that could leave the voters without a majority.

With podManagementPolicy Parallel, the StatefulSet controller deletes a pod even if one with a lower ordinal is not ready,
and it ignores disruption budgets. `helm template` cannot look anything up, so it always passes.
*/}}
{{- define "conclave.checkRollingUpdate" -}}
{{- $root := first . }}
{{- $name := print $root.Release.Name "-voter" }}
{{- $installed := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name }}
{{- if and $root.Release.IsUpgrade (ne (last .) (dig "metadata" "annotations" "checksum/rollout" "" $installed)) }}
  {{- $wanted := int $root.Values.voters.replicas }}
  {{- $replicas := dig "spec" "replicas" $wanted $installed | int }}
  {{- if lt $wanted $replicas }}
    {{- fail (printf "this upgrade would restart the voters while it reduces voters.replicas from %d to %d, so the cluster could lose its majority: make these changes in separate upgrades" $replicas $wanted) }}
  {{- end }}
  {{- /* Pods outlive a StatefulSet that is deleted with --cascade=orphan, and the new one restarts them. */}}
  {{- $exists := not (empty $installed) }}
  {{- $unready := list }}
  {{- range until $replicas }}
    {{- $pod := lookup "v1" "Pod" $root.Release.Namespace (print $name "-" .) }}
    {{- $exists = or $exists (not (empty $pod)) }}
    {{- $isReady := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
    {{- end }}
    {{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) }}
      {{- $unready = append $unready (print $name "-" .) }}
    {{- end }}
  {{- end }}
  {{- if and $exists $unready }}
    {{- fail (printf "this upgrade would restart the voters while %s %s not ready, so the cluster could lose its majority: retry when all voters are ready, or add --set voters.updateStrategy=OnDelete to apply the change without restarting them, and then delete the pods that are not ready (see \"Upgrade while a voter is not ready\" in the manual)" (join ", " $unready) (eq (len $unready) 1 | ternary "is" "are")) }}
  {{- end }}
{{- end }}
{{- end }}
