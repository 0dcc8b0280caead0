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
        runbook: operate/monitoring.md#no-leader
    - exp_labels: {severity: critical, job: conclave-electing}
      exp_annotations:
        summary: "conclave-electing has no leader or has lost quorum"
        runbook: operate/monitoring.md#no-leader
    - exp_labels: {severity: critical, job: conclave-cut-off}
      exp_annotations:
        summary: "conclave-cut-off has no leader or has lost quorum"
        runbook: operate/monitoring.md#no-leader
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
        runbook: operate/monitoring.md#unreachable-member
- interval: 1m
  input_series:
  - {series: 'conclave_site_staleness_seconds{job="conclave"}', values: 11x2}
  - {series: 'conclave_site_staleness_seconds{job="conclave-healthy"}', values: 10x2}
  alert_rule_test:
  - {alertname: ConclavePassiveSiteBehind, eval_time: 1m}
  - alertname: ConclavePassiveSiteBehind
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave}
      exp_annotations:
        summary: "The passive site of conclave is unreachable or more than 10 seconds behind"
        runbook: operate/monitoring.md#passive-site-behind
- interval: 1m
  input_series:
  - {series: 'conclave_site_switch_seconds{job="conclave"}', values: 31x1}
  - {series: 'conclave_site_switch_seconds{job="conclave-healthy"}', values: 30x1}
  - {series: 'conclave_raft_is_leader{job="conclave"}', values: 1x1}
  - {series: 'conclave_raft_is_leader{job="conclave-healthy"}', values: 1x1}
  - {series: 'conclave_site_switch_seconds{job="conclave-healthy", instance="cut-off"}', values: 99x1}
  alert_rule_test:
  - {alertname: ConclaveSiteSwitchStuck, eval_time: 0m}
  - alertname: ConclaveSiteSwitchStuck
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave}
      exp_annotations:
        summary: "A site switch in conclave has not finished"
        runbook: operate/monitoring.md#stuck-site-switch
- interval: 1m
  input_series:
  - {series: 'conclave_site_writes_suspended{job="conclave"}', values: 1x1}
  - {series: 'conclave_site_writes_suspended{job="conclave-healthy"}', values: 0x1}
  alert_rule_test:
  - {alertname: ConclaveWritesSuspended, eval_time: 0m}
  - alertname: ConclaveWritesSuspended
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: critical, job: conclave}
      exp_annotations:
        summary: "conclave has suspended writes because the other site may have been promoted"
        runbook: operate/monitoring.md#suspended-writes
- interval: 1m
  input_series:
  - {series: 'conclave_site_fenced{instance="a1"}', values: 1x15}
  - {series: 'conclave_site_fenced{instance="b1"}', values: 0x15}
  alert_rule_test:
  - {alertname: ConclaveNodeFenced, eval_time: 14m}
  - alertname: ConclaveNodeFenced
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, instance: a1}
      exp_annotations:
        summary: "a1 is fenced or waiting for a promotion to finish"
        runbook: operate/monitoring.md#fenced-node
- interval: 1m
  input_series:
  - {series: 'conclave_site_conflict{job="conclave"}', values: 1x2}
  - {series: 'conclave_site_conflict{job="conclave-healthy"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-split", instance="a1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-split", instance="a1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-split", instance="b1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-split", instance="b1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-healthy", instance="a1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-healthy", instance="a1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-healthy", instance="a2"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-healthy", instance="a2"}', values: 60x2}
  alert_rule_test:
  - {alertname: ConclaveSiteConflict, eval_time: 1m}
  - alertname: ConclaveSiteConflict
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, job: conclave}
      exp_annotations:
        summary: "conclave has two leaders or conflicting promotions"
        runbook: operate/monitoring.md#site-conflict
    - exp_labels: {severity: critical, job: conclave-split}
      exp_annotations:
        summary: "conclave-split has two leaders or conflicting promotions"
        runbook: operate/monitoring.md#site-conflict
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
        runbook: operate/monitoring.md#audit-lag
    - exp_labels: {severity: warning, instance: n1, output: stdout}
      exp_annotations:
        summary: "Audit records from n1 are queued for stdout"
        runbook: operate/monitoring.md#audit-lag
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
        runbook: operate/monitoring.md#expiring-certificate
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
        runbook: operate/monitoring.md#failing-rotation
- interval: 1m
  input_series:
  - {series: 'conclave_issuer_failing{job="conclave",account="acme",issuer="shop"}', values: 1x5}
  - {series: 'conclave_issuer_failing{job="conclave",account="acme",issuer="healthy"}', values: 0x5}
  alert_rule_test:
  - {alertname: ConclaveIssuerFailing, eval_time: 4m}
  - alertname: ConclaveIssuerFailing
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, account: acme, issuer: shop}
      exp_annotations:
        summary: "Database operations are failing for issuer shop"
        runbook: operate/monitoring.md#failing-issuer
- interval: 1m
  input_series:
  - {series: 'conclave_lease_revocation_age_seconds{job="conclave",account="acme",issuer="shop"}', values: 0+60x6}
  - {series: 'conclave_lease_revocation_age_seconds{job="conclave",account="acme",issuer="healthy"}', values: 0x6}
  alert_rule_test:
  - {alertname: ConclaveRevocationDelayed, eval_time: 5m}
  - alertname: ConclaveRevocationDelayed
    eval_time: 6m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, account: acme, issuer: shop}
      exp_annotations:
        summary: "A revocation for issuer shop has been pending for over five minutes"
        runbook: operate/monitoring.md#delayed-revocation
- interval: 1m
  input_series:
  - {series: 'conclave_issuer_leftover_users{job="conclave",account="acme",issuer="shop"}', values: 1x60}
  - {series: 'conclave_issuer_leftover_users{job="conclave",account="acme",issuer="healthy"}', values: 0x60}
  alert_rule_test:
  - {alertname: ConclaveLeftoverUsers, eval_time: 59m}
  - alertname: ConclaveLeftoverUsers
    eval_time: 60m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, account: acme, issuer: shop}
      exp_annotations:
        summary: "Issuer shop cannot drop some database users"
        runbook: operate/monitoring.md#leftover-users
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
        runbook: operate/monitoring.md#exposed-secrets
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
        runbook: operate/monitoring.md#failing-backup
  - {alertname: ConclaveBackupFailing, eval_time: 16m}
  - {alertname: ConclaveBackupOverdue, eval_time: 14m}
  - alertname: ConclaveBackupOverdue
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "n1 has found no new backup for more than two backup intervals"
        runbook: operate/monitoring.md#overdue-backup
  - {alertname: ConclaveBackupOverdue, eval_time: 16m}
- interval: 1m
  input_series:
  - {series: 'conclave_audit_retention_failing{instance="n1"}', values: 1x15 0}
  alert_rule_test:
  - {alertname: ConclaveAuditRetentionFailing, eval_time: 14m}
  - alertname: ConclaveAuditRetentionFailing
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "n1 cannot archive or delete expired audit records"
        runbook: operate/monitoring.md#failing-audit-retention
  - {alertname: ConclaveAuditRetentionFailing, eval_time: 16m}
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
        runbook: operate/monitoring.md#low-disk-space
    - exp_labels: {severity: warning, instance: n3}
      exp_annotations:
        summary: "The disk of n3 is nearly full or will be within seven days"
        runbook: operate/monitoring.md#low-disk-space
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
        runbook: operate/monitoring.md#clock-offset
- interval: 1m
  input_series:
  - {series: 'conclave_diverged_members{job="conclave", instance="n1"}', values: 0 1}
  - {series: 'conclave_diverged_members{job="conclave", instance="n2"}', values: 0 0}
  alert_rule_test:
  - {alertname: ConclaveMemberDiverged, eval_time: 0m}
  - alertname: ConclaveMemberDiverged
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: critical, job: conclave}
      exp_annotations:
        summary: Members of conclave have different states
        runbook: operate/monitoring.md#diverged-member
- interval: 1m
  input_series:
  - {series: 'conclave_job_failing{instance="n1", name="ldap-sync"}', values: 1x15}
  - {series: 'conclave_job_failing{instance="n1", name="backups"}', values: 1x15}
  - {series: 'conclave_job_failing{instance="n1", name="scrub"}', values: 0x15}
  - {series: 'conclave_retention_lag_seconds{job="conclave"}', values: 90000x15}
  - {series: 'conclave_retention_lag_seconds{job="conclave-restarted"}', values: 600x15}
  - {series: 'conclave_manual_renewal_seconds_left{job="conclave", kind="service-ca"}', values: 2000000x15}
  - {series: 'conclave_manual_renewal_seconds_left{job="conclave", kind="trusted-ca"}', values: 3000000x15}
  - {series: 'conclave_manual_renewal_seconds_left{job="conclave", kind="audit-output"}', values: +Inf}
  alert_rule_test:
  - {alertname: ConclaveJobFailing, eval_time: 14m}
  - alertname: ConclaveJobFailing
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1, name: ldap-sync}
      exp_annotations:
        summary: "The job ldap-sync is failing or has stopped on n1"
        runbook: operate/monitoring.md#failing-job
  - alertname: ConclaveRetentionLagging
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave}
      exp_annotations:
        summary: "The retention time of conclave is more than a day behind its clocks"
        runbook: operate/monitoring.md#lagging-retention
  - alertname: ConclaveManualRenewalDue
    eval_time: 15m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, kind: service-ca}
      exp_annotations:
        summary: "A certificate of the kind service-ca expires within 30 days, and must be replaced manually"
        runbook: operate/monitoring.md#manual-renewal
