# For `promtool test rules`: each alert fires after its time, and not for healthy or unknown values.
rule_files: [../../deploy/monitoring/alerts.yml]
tests:
- interval: 1m
  name: three voters give one alert for each critical problem, except for no-leader
  input_series:
  - series: 'conclave_problem{job="conclave", instance="n1", severity="critical", code="writes-refused"}'
    values: 1x2 stale
  - series: 'conclave_problem{job="conclave", instance="n2", severity="critical", code="writes-refused"}'
    values: 1x2 stale
  - series: 'conclave_problem{job="conclave", instance="n3", severity="critical", code="writes-refused"}'
    values: 1x2 stale
  - series: 'conclave_problem{job="conclave", instance="n1", severity="critical", code="member-diverged", member="n4"}'
    values: 1x2 stale
  - series: 'conclave_problem{job="conclave", instance="n5", severity="critical", code="no-leader"}'
    values: 1x5
  alert_rule_test:
  - {alertname: ConclaveCritical, eval_time: 0m}
  - alertname: ConclaveCritical
    eval_time: 1m
    exp_alerts:
    - exp_labels: {severity: critical, job: conclave, code: writes-refused}
      exp_annotations:
        summary: conclave reports writes-refused
        runbook: operate/troubleshooting.md#writes-refused
    - exp_labels: {severity: critical, job: conclave, code: member-diverged, member: n4}
      exp_annotations:
        summary: conclave reports member-diverged for member n4
        runbook: operate/troubleshooting.md#member-diverged
  - {alertname: ConclaveCritical, eval_time: 3m}
  - {alertname: ConclaveWarning, eval_time: 5m}
- interval: 1m
  name: warnings fire after five minutes, and end with their problems
  input_series:
  - series: 'conclave_problem{job="conclave", instance="n1", severity="warning", code="member-down", member="n3"}'
    values: 1x6 stale
  - series: 'conclave_problem{job="conclave", instance="n2", severity="warning", code="member-down", member="n3"}'
    values: 1x6 stale
  - series: 'conclave_problem{job="conclave", instance="n1", severity="warning", code="exposed-secrets"}'
    values: 1x6 stale
  alert_rule_test:
  - {alertname: ConclaveWarning, eval_time: 4m}
  - alertname: ConclaveWarning
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, code: member-down, member: n3}
      exp_annotations:
        summary: conclave reports member-down for member n3
        runbook: operate/troubleshooting.md#member-down
    - exp_labels: {severity: warning, job: conclave, code: exposed-secrets}
      exp_annotations:
        summary: conclave reports exposed-secrets
        runbook: operate/troubleshooting.md#exposed-secrets
  - {alertname: ConclaveCritical, eval_time: 5m}
  - {alertname: ConclaveWarning, eval_time: 9m}
- interval: 1m
  name: a member that keeps crashing is reported, although its problem has gaps
  input_series:
  - series: 'conclave_problem{job="conclave", instance="n1", severity="warning", code="member-down", member="n3"}'
    values: 1 stale 1 stale 1 stale 1
  alert_rule_test:
  - alertname: ConclaveWarning
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, code: member-down, member: n3}
      exp_annotations:
        summary: conclave reports member-down for member n3
        runbook: operate/troubleshooting.md#member-down
- interval: 1m
  name: a rolling restart, in which each member is down for over two minutes, fires nothing
  input_series:
  - series: 'conclave_problem{job="conclave", instance="n2", severity="warning", code="member-down", member="n1"}'
    values: 1 1 1 stale
  - series: 'conclave_problem{job="conclave", instance="n3", severity="warning", code="member-down", member="n2"}'
    values: _x3 1 1 1 stale
  - series: 'conclave_problem{job="conclave", instance="n1", severity="warning", code="member-down", member="n3"}'
    values: _x6 1 1 1 stale
  - series: 'conclave_problem{job="conclave", instance="n1", severity="warning", code="members-unknown"}'
    values: 1 stale 1 stale 1 stale 1 stale 1 stale
  - series: 'conclave_problem{job="conclave", instance="n1", severity="critical", code="no-leader"}'
    values: _x3 1 1 stale
  alert_rule_test:
  - {alertname: ConclaveWarning, eval_time: 5m}
  - {alertname: ConclaveWarning, eval_time: 6m}
  - {alertname: ConclaveWarning, eval_time: 7m}
  - {alertname: ConclaveWarning, eval_time: 8m}
  - {alertname: ConclaveWarning, eval_time: 9m}
  - {alertname: ConclaveWarning, eval_time: 10m}
  - {alertname: ConclaveWarning, eval_time: 11m}
  - {alertname: ConclaveCritical, eval_time: 4m}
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
        runbook: operate/troubleshooting.md#no-leader
    - exp_labels: {severity: critical, job: conclave-electing}
      exp_annotations:
        summary: "conclave-electing has no leader or has lost quorum"
        runbook: operate/troubleshooting.md#no-leader
    - exp_labels: {severity: critical, job: conclave-cut-off}
      exp_annotations:
        summary: "conclave-cut-off has no leader or has lost quorum"
        runbook: operate/troubleshooting.md#no-leader
- interval: 1m
  input_series:
  - {series: 'conclave_raft_is_leader{job="conclave-split", instance="a1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-split", instance="a1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-split", instance="b1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-split", instance="b1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-healthy", instance="a1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-healthy", instance="a1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-healthy", instance="a2"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-healthy", instance="a2"}', values: 60x2}
  - {series: 'conclave_raft_is_leader{job="conclave-conflict", instance="a1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-conflict", instance="a1"}', values: 0x2}
  - {series: 'conclave_raft_is_leader{job="conclave-conflict", instance="b1"}', values: 1x2}
  - {series: 'conclave_raft_age_seconds{job="conclave-conflict", instance="b1"}', values: 0x2}
  - {series: 'conclave_problem{job="conclave-conflict", code="site-conflict"}', values: 1x2}
  alert_rule_test:
  - {alertname: ConclaveTwoLeaders, eval_time: 1m}
  - alertname: ConclaveTwoLeaders
    eval_time: 2m
    exp_alerts:
    - exp_labels: {severity: critical, job: conclave-split}
      exp_annotations:
        summary: "conclave-split has two leaders"
        runbook: operate/troubleshooting.md#two-leaders
- interval: 1m
  input_series:
  - {series: 'conclave_audit_spool_lag_records{instance="n1"}', values: 10001x5}
  - {series: 'conclave_audit_spool_lag_records{instance="n2"}', values: 10000x5}
  - {series: 'conclave_audit_output_lag_records{instance="n1", output="stdout"}', values: 10001x5}
  - {series: 'conclave_audit_output_lag_records{instance="n3", output="collector"}', values: 10001x5}
  - {series: 'conclave_job_failing{instance="n3", name="audit-collector"}', values: 1x5}
  - {series: 'conclave_audit_spool_lag_records{instance="n4"}', values: 10001x5}
  - {series: 'conclave_job_failing{instance="n4", name="audit-shipping"}', values: 1x5}
  alert_rule_test:
  - {alertname: ConclaveAuditLag, eval_time: 4m}
  - alertname: ConclaveAuditLag
    eval_time: 5m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "Audit records from n1 are queued for the audit chain"
        runbook: operate/troubleshooting.md#audit-lag
    - exp_labels: {severity: warning, instance: n1, output: stdout}
      exp_annotations:
        summary: "Audit records from n1 are queued for stdout"
        runbook: operate/troubleshooting.md#audit-lag
- interval: 1m
  input_series:
  - {series: 'conclave_lease_revocation_age_seconds{job="conclave",account="acme",issuer="shop"}', values: 0+60x7}
  - {series: 'conclave_lease_revocation_age_seconds{job="conclave",account="acme",issuer="healthy"}', values: 0x7}
  - {series: 'conclave_lease_revocation_age_seconds{job="conclave",account="acme",issuer="failing"}', values: 0+60x7}
  - {series: 'conclave_issuer_failing{job="conclave",account="acme",issuer="failing"}', values: 1x7}
  alert_rule_test:
  - {alertname: ConclaveRevocationDelayed, eval_time: 6m}
  - alertname: ConclaveRevocationDelayed
    eval_time: 7m
    exp_alerts:
    - exp_labels: {severity: warning, job: conclave, account: acme, issuer: shop}
      exp_annotations:
        summary: "A revocation for issuer shop has been pending for over five minutes"
        runbook: operate/troubleshooting.md#delayed-revocation
- interval: 1m
  input_series:
  - {series: 'conclave_disk_free_bytes{instance="n1"}', values: 9000-1x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n1"}', values: 1000x90}
  - {series: 'conclave_disk_free_bytes{instance="n2"}', values: 90000-1x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n2"}', values: 1000x90}
  - {series: 'conclave_disk_free_bytes{instance="n3"}', values: 1500x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n3"}', values: 1000x90}
  - {series: 'conclave_disk_free_bytes{instance="n4"}', values: 900x90}
  - {series: 'conclave_disk_reserve_bytes{instance="n4"}', values: 1000x90}
  alert_rule_test:
  - {alertname: ConclaveDiskFilling, eval_time: 29m}
  - alertname: ConclaveDiskFilling
    eval_time: 90m
    exp_alerts:
    - exp_labels: {severity: warning, instance: n1}
      exp_annotations:
        summary: "The disk of n1 is nearly full or will be within seven days"
        runbook: operate/troubleshooting.md#filling-disk
    - exp_labels: {severity: warning, instance: n3}
      exp_annotations:
        summary: "The disk of n3 is nearly full or will be within seven days"
        runbook: operate/troubleshooting.md#filling-disk
