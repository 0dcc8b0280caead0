# Prometheus alerting rules. Use a separate scrape job for each cluster, with a name that starts with "conclave".
# The `runbook` annotation refers to a section of the manual.
groups:
- name: conclave
  rules:
  - alert: ConclaveNoLeader
    # The `up` metric makes the alert fire even if all members are down. The age excludes a leader without a quorum.
    expr: >-
      count by (job) (up{job=~"conclave.*"})
      unless on (job) (conclave_raft_is_leader == 1 and conclave_raft_age_seconds < 10)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} has no leader or has lost quorum"
      runbook: monitoring.md#no-leader
  - alert: ConclaveMemberSilent
    expr: max by (job, member) (conclave_raft_member_silence_seconds) > 10
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "Member {{ $labels.member }} is unreachable from the leader"
      runbook: monitoring.md#unreachable-member
  - alert: ConclaveAuditLag
    expr: conclave_audit_spool_lag_records > 10000 or conclave_audit_output_lag_records > 10000
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Audit records from {{ $labels.instance }} are queued for {{ or $labels.output "the audit chain" }}'
      runbook: monitoring.md#audit-lag
  - alert: ConclaveCertificateExpiring
    expr: min by (job, name) (conclave_certificate_seconds_left) < 5 * 86400
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Certificate {{ $labels.name }} expires in less than five days"
      runbook: monitoring.md#expiring-certificate
  - alert: ConclaveExposedSecrets
    expr: max by (job) (conclave_exposed_secrets) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "Exposed secrets that have not been rotated: {{ $value }}"
      runbook: monitoring.md#exposed-secrets
  - alert: ConclaveRotationFailing
    expr: max by (job) (conclave_rotation_failing) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Failing password rotations: {{ $value }}"
      runbook: monitoring.md#failing-rotation
  - alert: ConclaveBackupFailing
    expr: conclave_backup_failing > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Scheduled backups are failing on {{ $labels.instance }}"
      runbook: monitoring.md#failing-backup
  - alert: ConclaveBackupOverdue
    expr: conclave_backup_age_seconds > 2 * conclave_backup_interval_seconds
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} has found no new backup for more than two backup intervals"
      runbook: monitoring.md#overdue-backup
  - alert: ConclaveDiskFilling
    # The last condition waits for an hour of samples, so that a node's first writes are not taken for a trend.
    expr: >-
      conclave_disk_free_bytes < 2 * conclave_disk_reserve_bytes
      or (predict_linear(conclave_disk_free_bytes[1d], 7 * 86400) < conclave_disk_reserve_bytes
      and conclave_disk_free_bytes offset 1h)
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "The disk of {{ $labels.instance }} is nearly full or will be within seven days"
      runbook: monitoring.md#low-disk-space
  - alert: ConclaveClockOffset
    expr: max by (job, member) (abs(conclave_clock_ahead_seconds)) > 30
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The clock of member {{ $labels.member }} differs from the leader's by more than 30 seconds"
      runbook: monitoring.md#clock-offset
