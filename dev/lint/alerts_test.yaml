# Unit tests of the chart's alerts, for `promtool test rules`. Each series lasts at least 20 minutes, longer than any `for`.
rule_files: [../../charts/kvfleet/monitoring/alerts.yaml]
tests:
- name: a healthy or hibernated fleet fires no alert
  interval: 1m
  input_series:
  - {series: 'leader_election_master_status{job="kvfleet-operator", name="kvfleet", pod="active"}', values: 1+0x20}
  - {series: 'leader_election_master_status{job="kvfleet-operator", name="kvfleet", pod="standby"}', values: 0+0x20}
  - {series: 'kvfleet_operator_objects_late{kind="Tenant"}', values: 0+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="up", type="Available", status="True", reason="QuorumAvailable"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="up", type="Degraded", status="False"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="off", type="Available", status="False", reason="Hibernated"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_ready{namespace="a", name="acme"}', values: 1+0x20}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 20m, exp_samples: []}
- name: a state that was asked for fires no alert
  interval: 1m
  input_series:
  - {series: 'leader_election_master_status{job="kvfleet-operator", name="kvfleet", pod="active"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="early", type="Available", status="False", reason="Waking"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="fenced", type="Degraded", status="True", reason="MemberFenced"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_ready{namespace="b", name="asleep", cluster="off"}', values: 0+0x20}
  - {series: 'kvfleet_tenant_cluster_on_hold{namespace="b", name="asleep", cluster="off"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_quota_pressure{namespace="b", name="asleep", cluster="off"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_quota_reached{namespace="b", name="asleep", cluster="off"}', values: 1+0x20}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 20m, exp_samples: []}
- name: each alert fires for its own failure
  interval: 1m
  input_series:
  - {series: 'leader_election_master_status{job="kvfleet-operator", name="kvfleet", pod="standby"}', values: 0+0x20}
  - {series: 'kvfleet_operator_objects_late{kind="Tenant"}', values: 2+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="down", type="Available", status="False", reason="QuorumLost"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="silent", type="Available", status="Unknown"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="weak", type="Degraded", status="True"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_ready{namespace="a", name="waiting"}', values: 0+0x20}
  - {series: 'kvfleet_tenant_cluster_on_hold{namespace="b", name="waiting"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_quota_pressure{namespace="a", name="near"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_quota_pressure{namespace="a", name="full"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_quota_reached{namespace="a", name="full"}', values: 1+0x17 stale 1 1}
  - {series: 'kvfleet_tenant_quota_reached{namespace="a", name="cleaned-up"}', values: 1+0x10 stale}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname!="KvfleetOperatorInactive"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="KvfleetOperatorLate"}', value: 1}
    - {labels: '{alertname="KvfleetClusterUnavailable", name="down"}', value: 1}
    - {labels: '{alertname="KvfleetClusterUnreachable", name="silent"}', value: 1}
    - {labels: '{alertname="KvfleetClusterDegraded", name="weak"}', value: 1}
    - {labels: '{alertname="KvfleetTenantNotReady", name="waiting"}', value: 1}
    - {labels: '{alertname="KvfleetTenantNearQuota", name="near"}', value: 1}
    - {labels: '{alertname="KvfleetTenantAtQuota", name="full"}', value: 1}
  - expr: count(ALERTS{alertstate="firing", alertname="KvfleetOperatorInactive"})
    eval_time: 20m
    exp_samples: [{labels: '{}', value: 1}]
- name: a certificate of any kind fires the alert of its state
  interval: 1m
  input_series:
  - {series: 'kvfleet_cluster_condition{namespace="a", name="x", type="CertificateExpiring", reason="CertificateExpiring"}', values: 1+0x20}
  - {series: 'kvfleet_backup_condition{namespace="a", name="x", type="CertificateExpiring", reason="CertificateExpiring"}', values: 1+0x20}
  - {series: 'kvfleet_restore_condition{namespace="a", name="x", type="CertificateExpiring", reason="CertificateExpiring"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="y", type="CertificateExpiring", reason="CertificateExpired"}', values: 1+0x20}
  - {series: 'kvfleet_backup_condition{namespace="a", name="y", type="CertificateExpiring", reason="CertificateExpired"}', values: 1+0x20}
  - {series: 'kvfleet_restore_condition{namespace="a", name="y", type="CertificateExpiring", reason="CertificateExpired"}', values: 1+0x20}
  - {series: 'kvfleet_backup_condition{namespace="a", name="z", type="Ready", reason="Ready"}', values: 1+0x20}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname!="KvfleetOperatorInactive"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="KvfleetCertificateExpiring", name="x"}', value: 3}
    - {labels: '{alertname="KvfleetCertificateExpired", name="y"}', value: 3}
- name: backups and restores fire only the alert of their own failure
  interval: 1m
  input_series:
  - {series: 'kvfleet_backup_lag_seconds{namespace="a", name="current"}', values: 5+0x20}
  - {series: 'kvfleet_backup_max_lag_seconds{namespace="a", name="current"}', values: 120+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="current"}', values: 0+0x20}
  - {series: 'kvfleet_backup_drill_failed{namespace="a", name="current"}', values: 0+0x20}
  - {series: 'kvfleet_backup_lag_seconds{namespace="a", name="behind"}', values: 0+60x20}
  - {series: 'kvfleet_backup_max_lag_seconds{namespace="a", name="behind"}', values: 120+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="behind"}', values: 0+0x20}
  - {series: 'kvfleet_backup_lag_seconds{namespace="a", name="caught-up"}', values: 0+60x17 5 5 5}
  - {series: 'kvfleet_backup_max_lag_seconds{namespace="a", name="caught-up"}', values: 120+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="caught-up"}', values: 0+0x20}
  - {series: 'kvfleet_backup_lag_seconds{namespace="a", name="suspended"}', values: 9000+0x20}
  - {series: 'kvfleet_backup_max_lag_seconds{namespace="a", name="suspended"}', values: 120+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="suspended"}', values: 1+0x20}
  - {series: 'kvfleet_backup_drill_failed{namespace="a", name="suspended"}', values: 1+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="unknown"}', values: 0+0x20}
  - {series: 'kvfleet_backup_drill_failed{namespace="a", name="failed"}', values: 1+0x20}
  - {series: 'kvfleet_backup_task_failing{namespace="a", name="failed"}', values: 1+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="replaced"}', values: 0 stale}
  - {series: 'kvfleet_backup_suspended{namespace="b", name="deleted"}', values: 0 stale}
  - {series: 'kvfleet_cluster_condition{namespace="b", name="prod", type="Ready", status="True"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="prod", type="Ready", status="True"}', values: 1+0x20}
  - {series: 'kvfleet_backup_suspended{namespace="c", name="deleted-with-cluster"}', values: 0 stale}
  - {series: 'kvfleet_backup_suspended{namespace="b", name="suspended-then-deleted"}', values: 0 1 stale}
  - {series: 'kvfleet_restore_condition{namespace="a", name="stalled", type="Stalled", status="True", reason="WrongKey"}', values: 1+0x20}
  - {series: 'kvfleet_restore_condition{namespace="a", name="loading", type="Reconciling", status="True", reason="Loading"}', values: 1+0x20}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname=~"Kvfleet(Backup|Restore).*"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="KvfleetBackupBehind", name="behind"}', value: 1}
    - {labels: '{alertname="KvfleetBackupUnknown", name="unknown"}', value: 1}
    - {labels: '{alertname="KvfleetBackupDrillFailed", name="failed"}', value: 1}
    - {labels: '{alertname="KvfleetBackupTaskFailing", name="failed"}', value: 1}
    - {labels: '{alertname="KvfleetBackupAbsent", name="deleted"}', value: 1}
    - {labels: '{alertname="KvfleetRestoreStalled", name="stalled"}', value: 1}
- name: a drill is overdue after two intervals, or a day after the first full copy
  interval: 5m
  input_series:
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="on-time"}', values: 86400+0x300}
  - {series: 'kvfleet_backup_last_drill_timestamp_seconds{namespace="a", name="on-time"}', values: 0+0x300}
  - {series: 'kvfleet_backup_last_full_timestamp_seconds{namespace="a", name="on-time"}', values: 0+0x300}
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="late"}', values: 3600+0x300}
  - {series: 'kvfleet_backup_last_drill_timestamp_seconds{namespace="a", name="late"}', values: 0+0x300}
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="never"}', values: 86400+0x300}
  - {series: 'kvfleet_backup_last_full_timestamp_seconds{namespace="a", name="never"}', values: 0+0x300}
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="new"}', values: 86400+0x300}
  - {series: 'kvfleet_backup_last_full_timestamp_seconds{namespace="a", name="new"}', values: _x200 60000+0x100}
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="disabled"}', values: 0+0x300}
  - {series: 'kvfleet_backup_last_drill_timestamp_seconds{namespace="a", name="disabled"}', values: 0+0x300}
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="suspended"}', values: 3600+0x300}
  - {series: 'kvfleet_backup_last_drill_timestamp_seconds{namespace="a", name="suspended"}', values: 0+0x300}
  - {series: 'kvfleet_backup_suspended{namespace="a", name="suspended"}', values: 1+0x300}
  - {series: 'kvfleet_backup_drill_interval_seconds{namespace="a", name="failed"}', values: 3600+0x300}
  - {series: 'kvfleet_backup_last_drill_timestamp_seconds{namespace="a", name="failed"}', values: 0+0x300}
  - {series: 'kvfleet_backup_drill_failed{namespace="a", name="failed"}', values: 1+0x300}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname=~"Kvfleet(Backup|Restore).*"})
    eval_time: 25h
    exp_samples:
    - {labels: '{alertname="KvfleetBackupDrillOverdue", name="late"}', value: 1}
    - {labels: '{alertname="KvfleetBackupDrillOverdue", name="never"}', value: 1}
    - {labels: '{alertname="KvfleetBackupDrillFailed", name="failed"}', value: 1}
- name: a blocked move alerts unless it is paused, and is critical if the tenant is not served
  interval: 1m
  input_series:
  - {series: 'kvfleet_cluster_condition{namespace="a", name="blocked", type="Degraded", status="True", reason="MoveBlocked"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_moves{namespace="a", name="blocked", phase="Copying", reason="WritesTooFast"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="retried", type="Degraded", status="True", reason="MoveBlocked"}', values: 1+0x9 stale 1+0x10}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="paused", type="Degraded", status="True", reason="MoveBlocked"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_condition{namespace="a", name="paused", type="Progressing", status="False", reason="Paused"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_moves{namespace="a", name="busy", phase="Switching"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_moves{namespace="a", name="down", phase="Switching", reason="JobUnavailable"}', values: 1+0x20}
  - {series: 'kvfleet_cluster_moves{namespace="a", name="lost", phase="Copying", reason="SourceLost"}', values: 1+0x20}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname=~"Kvfleet(Move|Cluster).*"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="KvfleetMoveBlocked", name="blocked"}', value: 1}
    - {labels: '{alertname="KvfleetMoveBlocked", name="retried"}', value: 1}
    - {labels: '{alertname="KvfleetMoveInterrupted", name="down"}', value: 1}
    - {labels: '{alertname="KvfleetMoveInterrupted", name="lost"}', value: 1}
- name: a standby alerts unless it is current, hibernated or in the first hours of a load
  interval: 5m
  input_series:
  - {series: 'kvfleet_standby_current{namespace="a", name="current"}', values: 1+0x160}
  - {series: 'kvfleet_restore_condition{namespace="a", name="current", type="Current", reason="UpToDate"}', values: 1+0x160}
  - {series: 'kvfleet_standby_current{namespace="a", name="stale"}', values: 0+0x160}
  - {series: 'kvfleet_restore_condition{namespace="a", name="stale", type="Current", reason="UpToDate"}', values: 1+0x160}
  - {series: 'kvfleet_standby_current{namespace="a", name="silent"}', values: 0+0x160}
  - {series: 'kvfleet_restore_condition{namespace="a", name="silent", type="Current", reason="FollowerSilent"}', values: 1+0x160}
  - {series: 'kvfleet_standby_current{namespace="a", name="loading"}', values: 0+0x160}
  - {series: 'kvfleet_restore_condition{namespace="a", name="loading", type="Current", reason="Loading"}', values: 1+0x160}
  - {series: 'kvfleet_standby_current{namespace="a", name="asleep"}', values: 0+0x160}
  - {series: 'kvfleet_restore_condition{namespace="a", name="asleep", type="Current", reason="ClusterHibernated"}', values: 1+0x160}
  - {series: 'kvfleet_standby_verified_timestamp_seconds{namespace="a", name="current"}', values: 0+0x160}
  - {series: 'kvfleet_standby_verified_timestamp_seconds{namespace="a", name="unverified"}', values: -250000+0x160}
  - {series: 'kvfleet_standby_verified_timestamp_seconds{namespace="a", name="asleep"}', values: -250000+0x160}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname=~"KvfleetStandby.*"})
    eval_time: 2h
    exp_samples:
    - {labels: '{alertname="KvfleetStandbyBehind", name="stale"}', value: 1}
    - {labels: '{alertname="KvfleetStandbyBehind", name="silent"}', value: 1}
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname=~"KvfleetStandby.*"})
    eval_time: 13h
    exp_samples:
    - {labels: '{alertname="KvfleetStandbyBehind", name="stale"}', value: 1}
    - {labels: '{alertname="KvfleetStandbyBehind", name="silent"}', value: 1}
    - {labels: '{alertname="KvfleetStandbyLoading", name="loading"}', value: 1}
    - {labels: '{alertname="KvfleetStandbyUnverified", name="unverified"}', value: 1}
- name: a wrong digest alerts until one day after its correction
  interval: 5m
  input_series:
  - {series: 'kvfleet_digest_mismatch{namespace="a", pod="clean-s0-0"}', values: 0+0x320}
  - {series: 'kvfleet_digest_corrected_timestamp_seconds{namespace="a", pod="clean-s0-0"}', values: 0+0x320}
  - {series: 'kvfleet_digest_mismatch{namespace="a", pod="wrong-s0-0"}', values: 1+0x320}
  - {series: 'kvfleet_digest_mismatch{namespace="a", pod="wrong-s0-1"}', values: 1+0x320}
  - {series: 'kvfleet_digest_mismatch{namespace="a", pod="corrected-s1-2"}', values: 0+0x320}
  - {series: 'kvfleet_digest_corrected_timestamp_seconds{namespace="a", pod="corrected-s1-2"}', values: 0 200+0x320}
  promql_expr_test:
  - expr: count by (name) (ALERTS{alertstate="firing", alertname="KvfleetDigestMismatch"})
    eval_time: 23h
    exp_samples:
    - {labels: '{name="wrong"}', value: 1}
    - {labels: '{name="corrected"}', value: 1}
  - expr: count by (name) (ALERTS{alertstate="firing", alertname="KvfleetDigestMismatch"})
    eval_time: 25h
    exp_samples:
    - {labels: '{name="wrong"}', value: 1}

- name: only repeated refusals of Redis commands alert
  interval: 1m
  input_series:
  - {series: 'kvfleet_http_requests_total{namespace="a", pod="stuck-s0-0", route="redis", code="batch-too-large"}', values: 1+1x30}
  - {series: 'kvfleet_http_requests_total{namespace="a", pod="once-s0-0", route="redis", code="batch-too-large"}', values: 1x9 2x20}
  promql_expr_test:
  - expr: count by (name) (ALERTS{alertstate="firing", alertname="KvfleetRedisWritesRefused"})
    eval_time: 20m
    exp_samples:
    - {labels: '{name="stuck"}', value: 1}
- name: only a member whose flushes stay slow alerts
  interval: 1m
  input_series:
  - {series: 'kvfleet_log_flush_duration_seconds_sum{namespace="a", pod="prod-s0-0"}', values: 0+30.6x20}
  - {series: 'kvfleet_log_flush_duration_seconds_count{namespace="a", pod="prod-s0-0"}', values: 0+600x20}
  - {series: 'kvfleet_log_flush_duration_seconds_sum{namespace="a", pod="prod-s0-1"}', values: 0+29.4x20}
  - {series: 'kvfleet_log_flush_duration_seconds_count{namespace="a", pod="prod-s0-1"}', values: 0+600x20}
  - {series: 'kvfleet_log_flush_duration_seconds_sum{namespace="b", pod="prod-s0-0"}', values: 0+50x20}
  - {series: 'kvfleet_log_flush_duration_seconds_count{namespace="b", pod="prod-s0-0"}', values: 0+50000x20}
  - {series: 'kvfleet_log_flush_duration_seconds_sum{namespace="a", pod="idle-s0-0"}', values: 0+1x20}
  - {series: 'kvfleet_log_flush_duration_seconds_count{namespace="a", pod="idle-s0-0"}', values: 0+1x20}
  - {series: 'kvfleet_log_flush_duration_seconds_sum{namespace="a", pod="brief-s0-0"}', values: 0+1x14 74+60x1 135+1x3}
  - {series: 'kvfleet_log_flush_duration_seconds_count{namespace="a", pod="brief-s0-0"}', values: 0+600x20}
  - {series: 'kvfleet_log_flush_pending_seconds{namespace="a", pod="idle-s0-0"}', values: 0+0x20}
  - {series: 'kvfleet_log_flush_pending_seconds{namespace="a", pod="hung-s0-0"}', values: 0+60x20}
  promql_expr_test:
  - expr: count by (namespace, name, pod) (ALERTS{alertstate="firing", alertname="KvfleetSlowDisk"})
    eval_time: 20m
    exp_samples:
    - {labels: '{namespace="a", name="prod", pod="prod-s0-0"}', value: 1}
    - {labels: '{namespace="a", name="hung", pod="hung-s0-0"}', value: 1}
