# Prometheus alerting rules. Use a separate scrape job for each cluster, with a name that starts with "conclave".
# The `runbook` annotation refers to a section of the manual.
groups:
- name: conclave
  rules:
  # The problems of `conclave cluster status`. Several members report the same problem, which gives one alert.
  - alert: ConclaveCritical
    # A single isolated member also reports no-leader, so ConclaveNoLeader decides whether the cluster has one.
    expr: max by (job, code, member) (conclave_problem{severity="critical", code!="no-leader"})
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} reports {{ $labels.code }}{{ with $labels.member }} for member {{ . }}{{ end }}"
      runbook: "operate/troubleshooting.md#{{ $labels.code }}"
  - alert: ConclaveWarning
    # The code of a member that keeps crashing alternates, so gaps of up to two minutes are bridged. A member can
    # therefore be down for three minutes without an alert. Increase `for` if your restarts take longer.
    expr: >-
      max by (job, code, member) (
      conclave_problem{severity="warning", member=""}
      or max_over_time(conclave_problem{severity="warning", member!=""}[2m]))
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.job }} reports {{ $labels.code }}{{ with $labels.member }} for member {{ . }}{{ end }}"
      runbook: "operate/troubleshooting.md#{{ $labels.code }}"

  # Conditions that no member can report. Each rule is silent while a problem above covers the same fault.
  - alert: ConclaveNoLeader
    # The `up` metric makes the alert fire even if all members are down. The age excludes a leader without a quorum.
    expr: >-
      count by (job) (up{job=~"conclave.*"})
      unless on (job) (conclave_raft_is_leader == 1 and conclave_raft_age_seconds < 10)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} has no leader or has lost quorum"
      runbook: operate/troubleshooting.md#no-leader
  - alert: ConclaveTwoLeaders
    expr: >-
      count by (job) (conclave_raft_is_leader == 1 and conclave_raft_age_seconds < 10) > 1
      unless on (job) conclave_problem{code=~"site-conflict|old-timeline-node"}
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} has two leaders"
      runbook: operate/troubleshooting.md#two-leaders
  - alert: ConclaveAuditLag
    expr: >-
      (conclave_audit_spool_lag_records > 10000
      unless on (job, instance) conclave_job_failing{name="audit-shipping"} > 0)
      or (conclave_audit_output_lag_records > 10000
      unless on (job, instance) conclave_job_failing{name=~"audit-collector|audit-outputs"} > 0)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Audit records from {{ $labels.instance }} are queued for {{ or $labels.output "the audit chain" }}'
      runbook: operate/troubleshooting.md#audit-lag
  - alert: ConclaveRevocationDelayed
    expr: >-
      max by (job, account, issuer) (conclave_lease_revocation_age_seconds) > 300
      unless on (job, account, issuer) conclave_issuer_failing > 0
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "A revocation for issuer {{ $labels.issuer }} has been pending for over five minutes"
      runbook: operate/troubleshooting.md#delayed-revocation
  - alert: ConclaveDiskFilling
    # The offset waits for an hour of samples, so that a node's first writes are not taken for a trend. Below the
    # reserve, the problem disk-low takes over.
    expr: >-
      (conclave_disk_free_bytes < 2 * conclave_disk_reserve_bytes
      or (predict_linear(conclave_disk_free_bytes[1d], 7 * 86400) < conclave_disk_reserve_bytes
      and conclave_disk_free_bytes offset 1h))
      unless conclave_disk_free_bytes < conclave_disk_reserve_bytes
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "The disk of {{ $labels.instance }} is nearly full or will be within seven days"
      runbook: operate/troubleshooting.md#filling-disk
