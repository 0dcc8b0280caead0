# For `promtool test rules`: each alert fires after its time, and not for healthy or unknown values.
rule_files: [../../deploy/monitoring/alerts.yml]
tests:
- interval: 1m
  input_series:
  - {series: 'up{job="other"}', values: 0x5}
  - {series: 'up{job="conclave-down"}', values: 0x5}
  - {series: 'up{job="conclave-healthy"}', values: 1x5}
  - {series: 'conclave_raft_is_leader{job="conclave-healthy"}', values: 1x5}
  - {series: 'conclave_raft_age_seconds{job="conclave-healthy"}', values: 0x5}
  - {series: 'up{job="conclave-electing"}', values: 1x5}
  - {series: 'conclave_raft_is_leader{job="conclave-electing"}', values: 0x5}
  - {series: 'conclave_raft_age_seconds{job="conclave-electing"}', values: 0x5}
  - {series: 'up{job="conclave-cut-off"}', values: 1x5}
  - {series: 'conclave_raft_is_leader{job="conclave-cut-off"}', values: 1x5}
  - {series: 'conclave_raft_age_seconds{job="conclave-cut-off"}', values: 60x5}
  alert_rule_test:
  - {alertname: ConclaveNoLeader, eval_time: 0m}
  - alertname: ConclaveNoLeader
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: critical, job: conclave-down}
      exp_annotations:
        summary: "conclave-down has no leader or has lost quorum"
        runbook: monitoring.md#no-leader
    - exp_labels: {severity: critical, job: conclave-electing}
      exp_annotations:
        summary: "conclave-electing has no leader or has lost quorum"
        runbook: monitoring.md#no-leader
    - exp_labels: {severity: critical, job: conclave-cut-off}
      exp_annotations:
        summary: "conclave-cut-off has no leader or has lost quorum"
        runbook: monitoring.md#no-leader
- interval: 1m
  input_series:
  - {series: 'conclave_raft_member_silence_seconds{instance="n1", member="7"}', values: 11+60x5}
  - {series: 'conclave_raft_member_silence_seconds{instance="n2", member="7"}', values: NaN NaN NaN}
  - {series: 'conclave_raft_member_silence_seconds{instance="n1", member="9"}', values: 1x5}
  alert_rule_test:
  - {alertname: ConclaveMemberSilent, eval_time: 1m}
  - alertname: ConclaveMemberSilent
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, member: "7"}
      exp_annotations:
        summary: "Member 7 is unreachable from the leader"
        runbook: monitoring.md#unreachable-member
- interval: 1m
  input_series:
  - {series: 'conclave_audit_spool_lag_records{instance="n1"}', values: 10001x5}
  - {series: 'conclave_audit_spool_lag_records{instance="n2"}', values: 10000x5}
  - {series: 'conclave_audit_output_lag_records{instance="n1", output="stdout"}', values: 10001x5}
  alert_rule_test:
  - {alertname: ConclaveAuditLag, eval_time: 4m}
  - alertname: ConclaveAuditLag
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "Audit records from n1 are queued for the audit chain"
        runbook: monitoring.md#audit-lag
    - exp_labels: {severity: warning, instance: n1, output: stdout}
      exp_annotations:
        summary: "Audit records from n1 are queued for stdout"
        runbook: monitoring.md#audit-lag
- interval: 1m
  input_series:
  - {series: 'conclave_certificate_seconds_left{name="edge/web"}', values: 431999-60x10}
  - {series: 'conclave_certificate_seconds_left{name="cluster"}', values: 864000-60x10}
  alert_rule_test:
  - {alertname: ConclaveCertificateExpiring, eval_time: 9m}
  - alertname: ConclaveCertificateExpiring
    eval_time: 10m
    exp_alerts:
    - exp_labels: {severity: warning, name: edge/web}
      exp_annotations:
        summary: "Certificate edge/web expires in less than five days"
        runbook: monitoring.md#expiring-certificate
- interval: 1m
  input_series:
  - {series: 'conclave_rotation_failing{job="conclave"}', values: 2x15}
  - {series: 'conclave_rotation_failing{job="conclave-healthy"}', values: 0x15}
  alert_rule_test:
  - {alertname: ConclaveRotationFailing, eval_time: 14m}
  - alertname: ConclaveRotationFailing
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave}
      exp_annotations:
        summary: "Failing password rotations: 2"
        runbook: monitoring.md#failing-rotation
- interval: 1m
  input_series:
  - {series: 'conclave_exposed_secrets{job="conclave"}', values: 3x60 0}
  alert_rule_test:
  - {alertname: ConclaveExposedSecrets, eval_time: 59m}
  - alertname: ConclaveExposedSecrets
    eval_time: 60m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave}
      exp_annotations:
        summary: "Exposed secrets that have not been rotated: 3"
        runbook: monitoring.md#exposed-secrets
  - {alertname: ConclaveExposedSecrets, eval_time: 61m}
- interval: 1m
  input_series:
  - {series: 'conclave_backup_failing{instance="n1"}', values: 1x15 0}
  - {series: 'conclave_backup_age_seconds{instance="n1"}', values: 0+60x15 0}
  - {series: 'conclave_backup_interval_seconds{instance="n1"}', values: 270x16}
  - {series: 'conclave_backup_failing{instance="n2"}', values: 0x16}
  - {series: 'conclave_backup_age_seconds{instance="n2"}', values: 400x16}
  - {series: 'conclave_backup_interval_seconds{instance="n2"}', values: 270x16}
  - {series: 'conclave_backup_failing{instance="n3"}', values: NaN+0x16}
  - {series: 'conclave_backup_age_seconds{instance="n3"}', values: NaN+0x16}
  - {series: 'conclave_backup_interval_seconds{instance="n3"}', values: NaN+0x16}
  alert_rule_test:
  - {alertname: ConclaveBackupFailing, eval_time: 14m}
  - alertname: ConclaveBackupFailing
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "Scheduled backups are failing on n1"
        runbook: monitoring.md#failing-backup
  - {alertname: ConclaveBackupFailing, eval_time: 16m}
  - {alertname: ConclaveBackupOverdue, eval_time: 14m}
  - alertname: ConclaveBackupOverdue
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "n1 has found no new backup for more than two backup intervals"
        runbook: monitoring.md#overdue-backup
  - {alertname: ConclaveBackupOverdue, eval_time: 16m}
- interval: 1m
  input_series:
  - {series: 'conclave_disk_free_bytes{instance="n1"}', values: 9000-1x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n1"}', values: 1000x90}
  - {series: 'conclave_disk_free_bytes{instance="n2"}', values: 90000-1x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n2"}', values: 1000x90}
  - {series: 'conclave_disk_free_bytes{instance="n3"}', values: 1500x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n3"}', values: 1000x90}
  alert_rule_test:
  - {alertname: ConclaveDiskFilling, eval_time: 29m}
  - alertname: ConclaveDiskFilling
    eval_time: 90m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "The disk of n1 is nearly full or will be within seven days"
        runbook: monitoring.md#low-disk-space
    - exp_labels: {severity: warning, instance: n3}
      exp_annotations:
        summary: "The disk of n3 is nearly full or will be within seven days"
        runbook: monitoring.md#low-disk-space
- interval: 1m
  input_series:
  - {series: 'conclave_clock_ahead_seconds{member="7"}', values: -31x5}
  - {series: 'conclave_clock_ahead_seconds{member="9"}', values: 30x5}
  alert_rule_test:
  - {alertname: ConclaveClockOffset, eval_time: 4m}
  - alertname: ConclaveClockOffset
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, member: "7"}
      exp_annotations:
        summary: "The clock of member 7 differs from the leader's by more than 30 seconds"
        runbook: monitoring.md#clock-offset
