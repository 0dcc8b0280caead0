# Prometheus rules. Each cluster needs a job of its own, whose name begins with "conclave".
# `runbook` is a page of the documentation.
groups:
- name: conclave
  rules:
  - alert: ConclaveNoLeader
    # By `up`, so that it also fires when no member answers. The age excludes a leader that has lost its majority.
    expr: >-
      count by (job) (up{job=~"conclave.*"})
      unless on (job) (conclave_raft_is_leader == 1 and conclave_raft_age_seconds < 10)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} has no leader with a majority"
      runbook: monitoring.md#no-leader
  - alert: ConclaveMemberSilent
    expr: max by (job, member) (conclave_raft_member_silence_seconds) > 10
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "Member {{ $labels.member }} does not answer the leader"
      runbook: monitoring.md#silent-member
  - alert: ConclaveAuditLag
    expr: conclave_audit_spool_lag_records > 10000 or conclave_audit_output_lag_records > 10000
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Audit records of {{ $labels.instance }} wait for {{ or $labels.output "the chain" }}'
      runbook: monitoring.md#audit-lag
  - alert: ConclaveCertificateExpiring
    expr: min by (job, name) (conclave_certificate_seconds_left) < 5 * 86400
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Certificate {{ $labels.name }} has less than five days left"
      runbook: monitoring.md#expiring-certificate
  - alert: ConclaveRotationFailing
    expr: max by (job) (conclave_rotation_failing) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Passwords that cannot be rotated: {{ $value }}"
      runbook: monitoring.md#failing-rotation
  - alert: ConclaveClockOffset
    expr: max by (job, member) (abs(conclave_clock_ahead_seconds)) > 30
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The clock of member {{ $labels.member }} differs from the leader's by more than 30 seconds"
      runbook: monitoring.md#clock-offset
