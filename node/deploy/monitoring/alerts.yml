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
      runbook: operate/monitoring.md#no-leader
  - alert: ConclaveMemberSilent
    expr: max by (job, member) (conclave_raft_member_silence_seconds) > 10
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "Member {{ $labels.member }} is unreachable from the leader"
      runbook: operate/monitoring.md#unreachable-member
  - alert: ConclavePassiveSiteBehind
    expr: max by (job) (conclave_site_staleness_seconds) > 10
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "The passive site of {{ $labels.job }} is unreachable or more than 10 seconds behind"
      runbook: operate/monitoring.md#passive-site-behind
  - alert: ConclaveSiteSwitchStuck
    expr: max by (job) (conclave_site_switch_seconds and conclave_raft_is_leader == 1) > 30
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "A site switch in {{ $labels.job }} has not finished"
      runbook: operate/monitoring.md#stuck-site-switch
  - alert: ConclaveWritesSuspended
    expr: max by (job) (conclave_site_writes_suspended) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} has suspended writes because the other site may have been promoted"
      runbook: operate/monitoring.md#suspended-writes
  - alert: ConclaveNodeFenced
    expr: conclave_site_fenced > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} is fenced or waiting for a promotion to finish"
      runbook: operate/monitoring.md#fenced-node
  - alert: ConclaveSiteConflict
    expr: >-
      max by (job) (conclave_site_conflict) > 0
      or count by (job) (conclave_raft_is_leader == 1 and conclave_raft_age_seconds < 10) > 1
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.job }} has two leaders or conflicting promotions"
      runbook: operate/monitoring.md#site-conflict
  - alert: ConclaveAuditLag
    expr: conclave_audit_spool_lag_records > 10000 or conclave_audit_output_lag_records > 10000
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Audit records from {{ $labels.instance }} are queued for {{ or $labels.output "the audit chain" }}'
      runbook: operate/monitoring.md#audit-lag
  - alert: ConclaveCertificateExpiring
    expr: min by (job, name) (conclave_certificate_seconds_left) < 5 * 86400
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Certificate {{ $labels.name }} expires in less than five days"
      runbook: operate/monitoring.md#expiring-certificate
  - alert: ConclaveExposedSecrets
    expr: max by (job) (conclave_exposed_secrets) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "Exposed secrets that have not been rotated: {{ $value }}"
      runbook: operate/monitoring.md#exposed-secrets
  - alert: ConclaveRotationFailing
    expr: max by (job) (conclave_rotation_failing) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Failing password rotations: {{ $value }}"
      runbook: operate/monitoring.md#failing-rotation
  - alert: ConclaveIssuerFailing
    expr: max by (job, account, issuer) (conclave_issuer_failing) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Database operations are failing for issuer {{ $labels.issuer }}"
      runbook: operate/monitoring.md#failing-issuer
  - alert: ConclaveRevocationDelayed
    expr: max by (job, account, issuer) (conclave_lease_revocation_age_seconds) > 300
    labels: {severity: warning}
    annotations:
      summary: "A revocation for issuer {{ $labels.issuer }} has been pending for over five minutes"
      runbook: operate/monitoring.md#delayed-revocation
  - alert: ConclaveLeftoverUsers
    expr: max by (job, account, issuer) (conclave_issuer_leftover_users) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "Issuer {{ $labels.issuer }} cannot drop some database users"
      runbook: operate/monitoring.md#leftover-users
  - alert: ConclaveBackupFailing
    expr: conclave_backup_failing > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Scheduled backups are failing on {{ $labels.instance }}"
      runbook: operate/monitoring.md#failing-backup
  - alert: ConclaveBackupOverdue
    expr: conclave_backup_age_seconds > 2 * conclave_backup_interval_seconds
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} has found no new backup for more than two backup intervals"
      runbook: operate/monitoring.md#overdue-backup
  - alert: ConclaveAuditRetentionFailing
    expr: conclave_audit_retention_failing > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} cannot archive or delete expired audit records"
      runbook: operate/monitoring.md#failing-audit-retention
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
      runbook: operate/monitoring.md#low-disk-space
  - alert: ConclaveClockOffset
    expr: max by (job, member) (abs(conclave_clock_ahead_seconds)) > 30
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The clock of member {{ $labels.member }} differs from the leader's by more than 30 seconds"
      runbook: operate/monitoring.md#clock-offset
  - alert: ConclaveMemberDiverged
    expr: max by (job) (conclave_diverged_members) > 0
    labels: {severity: critical}
    annotations:
      summary: "Members of {{ $labels.job }} have different states"
      runbook: operate/monitoring.md#diverged-member
  - alert: ConclaveJobFailing
    # Backups and audit retention have alerts of their own.
    expr: conclave_job_failing{name!~"backups|audit-retention"} > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The job {{ $labels.name }} is failing or has stopped on {{ $labels.instance }}"
      runbook: operate/monitoring.md#failing-job
  - alert: ConclaveRetentionLagging
    expr: max by (job) (conclave_retention_lag_seconds) > 86400
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The retention time of {{ $labels.job }} is more than a day behind its clocks"
      runbook: operate/monitoring.md#lagging-retention
  - alert: ConclaveManualRenewalDue
    expr: min by (job, kind) (conclave_manual_renewal_seconds_left) < 30 * 86400
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A certificate of the kind {{ $labels.kind }} expires within 30 days, and must be replaced manually"
      runbook: operate/monitoring.md#manual-renewal
