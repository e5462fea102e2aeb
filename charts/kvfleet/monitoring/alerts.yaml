# Prometheus rules. KvfleetDigestMismatch, KvfleetRedisWritesRefused and KvfleetSlowDisk use the members' metrics.
# All others use the operator's.
# In the first rule, the chart replaces the name `kvfleet` with that of the release's Lease.
# No alert fires for an intended state: hibernation, a pause, a fenced member, a full cache, a suspended backup or a standby's wait.
# dev/release/chart, or the value prometheusRule.runbookUrl, turns the path of each runbook into a URL.
groups:
- name: kvfleet
  rules:
  - alert: KvfleetOperatorInactive
    expr: absent(leader_election_master_status{job="kvfleet-operator", name="kvfleet"} == 1)
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: No kvfleet operator is active.
      description: Clusters serve and fail over, but nothing is repaired and the other alerts are silent. Check the operator's pods.
      runbook_url: docs/operations/alerts.md#kvfleetoperatorinactive
  - alert: KvfleetOperatorLate
    expr: kvfleet_operator_objects_late > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Reconciliation is overdue for {{ $value }} objects of kind {{ $labels.kind }}.
      description: Their status may be stale. The operator's log names them.
      runbook_url: docs/operations/alerts.md#kvfleetoperatorlate
  - alert: KvfleetClusterUnavailable
    expr: max by (namespace, name) (kvfleet_cluster_condition{type="Available", status="False", reason!~"Hibernated|Waking|NotFormed"}) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: KvCluster {{ $labels.namespace }}/{{ $labels.name }} is unavailable.
      description: Its Available condition gives the cause.
      runbook_url: docs/operations/alerts.md#kvfleetclusterunavailable
  - alert: KvfleetClusterUnreachable
    expr: max by (namespace, name) (kvfleet_cluster_condition{type="Available", status="Unknown"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The operator cannot reach the members of KvCluster {{ $labels.namespace }}/{{ $labels.name }}.
      description: They may still be serving. The Available condition gives the cause.
      runbook_url: docs/operations/alerts.md#kvfleetclusterunreachable
  - alert: KvfleetClusterDegraded
    expr: max by (namespace, name) (kvfleet_cluster_condition{type="Degraded", status="True", reason!~"MemberFenced|MoveBlocked"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: KvCluster {{ $labels.namespace }}/{{ $labels.name }} is degraded.
      description: Its Degraded condition gives the cause and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleetclusterdegraded
  - alert: KvfleetCertificateExpiring
    expr: >-
      max by (namespace, name, kind) (
        label_replace(kvfleet_cluster_condition{type="CertificateExpiring", reason="CertificateExpiring"}, "kind", "KvCluster", "", "")
        or label_replace(kvfleet_backup_condition{type="CertificateExpiring", reason="CertificateExpiring"}, "kind", "KvBackup", "", "")
        or label_replace(kvfleet_restore_condition{type="CertificateExpiring", reason="CertificateExpiring"}, "kind", "KvRestore", "", "")
      ) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A certificate of {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} expires soon.
      description: Its CertificateExpiring condition names the certificate, the time and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleetcertificateexpiring
  - alert: KvfleetCertificateExpired
    expr: >-
      max by (namespace, name, kind) (
        label_replace(kvfleet_cluster_condition{type="CertificateExpiring", reason="CertificateExpired"}, "kind", "KvCluster", "", "")
        or label_replace(kvfleet_backup_condition{type="CertificateExpiring", reason="CertificateExpired"}, "kind", "KvBackup", "", "")
        or label_replace(kvfleet_restore_condition{type="CertificateExpiring", reason="CertificateExpired"}, "kind", "KvRestore", "", "")
      ) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A certificate of {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} has expired.
      description: Its CertificateExpiring condition names the certificate, the time and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleetcertificateexpired
  - alert: KvfleetDigestMismatch
    expr: >-
      count by (namespace, name) (label_replace(
      kvfleet_digest_mismatch == 1 or time() - (kvfleet_digest_corrected_timestamp_seconds > 0) < 86400,
      "name", "$1", "pod", "(.+)-s[0-9]+-[0-9]+"))
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A scrub has found that rows of KvCluster {{ $labels.namespace }}/{{ $labels.name }} did not match their digest.
      description: The shard keeps serving, but some records may be damaged. The alert ends one day after the digest is corrected.
      runbook_url: docs/operations/alerts.md#kvfleetdigestmismatch
  - alert: KvfleetRedisWritesRefused
    expr: >-
      sum by (namespace, name) (label_replace(
      increase(kvfleet_http_requests_total{route="redis", code="batch-too-large"}[15m]),
      "name", "$1", "pod", "(.+)-s[0-9]+-[0-9]+")) >= 3
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: KvCluster {{ $labels.namespace }}/{{ $labels.name }} keeps refusing Redis commands or scripts that exceed a limit.
      description: A library may be retrying without reporting it, and its queue may have stopped. The primary's log names the tenant.
      runbook_url: docs/operations/alerts.md#kvfleetrediswritesrefused
  # The mean needs 30 flushes, so that a few slow ones of an idle member do not count. The histogram misses a flush that hangs.
  - alert: KvfleetSlowDisk
    expr: >-
      max by (namespace, name, pod) (label_replace(
      rate(kvfleet_log_flush_duration_seconds_sum[5m]) / (rate(kvfleet_log_flush_duration_seconds_count[5m]) >= 0.1)
      or avg_over_time(kvfleet_log_flush_pending_seconds[5m]) > 1,
      "name", "$1", "pod", "(.+)-s[0-9]+-[0-9]+")) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The disk of member {{ $labels.namespace }}/{{ $labels.pod }} needs {{ $value | humanizeDuration }} to flush the log.
      description: Writes may be slow. Run kubectl kv status, and give the member a faster volume.
      runbook_url: docs/operations/alerts.md#kvfleetslowdisk
  - alert: KvfleetMoveBlocked
    expr: >-
      max by (namespace, name) (max_over_time(kvfleet_cluster_condition{type="Degraded", reason="MoveBlocked"}[2m])) == 1
      unless on (namespace, name) kvfleet_cluster_condition{type="Progressing", reason="Paused"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: KvCluster {{ $labels.namespace }}/{{ $labels.name }} cannot move a tenant or remove a shard.
      description: Its Degraded condition and status.moves give the cause and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleetmoveblocked
  - alert: KvfleetMoveInterrupted
    expr: >-
      max by (namespace, name) (kvfleet_cluster_moves{phase="Switching", reason!=""} or kvfleet_cluster_moves{reason="SourceLost"}) > 0
      unless on (namespace, name) kvfleet_cluster_condition{type="Available", reason="Hibernated"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A tenant of KvCluster {{ $labels.namespace }}/{{ $labels.name }} is between two shards, and may not be served.
      description: Its entry in status.moves gives the cause and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleetmoveinterrupted
  - alert: KvfleetTenantNotReady
    expr: max by (namespace, name) (kvfleet_tenant_ready) == 0 unless on (namespace, name) kvfleet_tenant_cluster_on_hold
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Tenant {{ $labels.namespace }}/{{ $labels.name }} is not ready.
      description: Its Ready condition gives the cause.
      runbook_url: docs/operations/alerts.md#kvfleettenantnotready
  - alert: KvfleetTenantNearQuota
    expr: >-
      max by (namespace, name) (kvfleet_tenant_quota_pressure)
      unless on (namespace, name) (kvfleet_tenant_quota_reached or kvfleet_tenant_cluster_on_hold)
    for: 15m
    labels: {severity: info}
    annotations:
      summary: Tenant {{ $labels.namespace }}/{{ $labels.name }} is near its quota of storage or keys.
      description: A write that does not fit is refused. Its QuotaPressure condition names the quota and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleettenantnearquota
  # The window bridges the short times in which a full tenant has space again.
  - alert: KvfleetTenantAtQuota
    expr: >-
      max by (namespace, name) (max_over_time(kvfleet_tenant_quota_reached[2m]))
      unless on (namespace, name) kvfleet_tenant_cluster_on_hold
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Tenant {{ $labels.namespace }}/{{ $labels.name }} has reached its quota of storage or keys.
      description: Writes that add to it may be refused. Its QuotaPressure condition names the quota and the remedy.
      runbook_url: docs/operations/alerts.md#kvfleettenantatquota
  # The lag also grows before the first recovery point, and while the agent is missing or silent.
  - alert: KvfleetBackupBehind
    expr: >-
      max by (namespace, name) (kvfleet_backup_lag_seconds > kvfleet_backup_max_lag_seconds)
      unless on (namespace, name) kvfleet_backup_suspended == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: KvBackup {{ $labels.namespace }}/{{ $labels.name }} is {{ $value | humanizeDuration }} behind.
      description: Newer writes cannot be restored. Its Current condition gives the cause.
      runbook_url: docs/operations/alerts.md#kvfleetbackupbehind
  - alert: KvfleetBackupUnknown
    expr: max by (namespace, name) (kvfleet_backup_suspended) == 0 unless on (namespace, name) kvfleet_backup_lag_seconds
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The lag of KvBackup {{ $labels.namespace }}/{{ $labels.name }} is unknown.
      description: Its status may be stale. Check the operator's log.
      runbook_url: docs/operations/alerts.md#kvfleetbackupunknown
  - alert: KvfleetBackupAbsent
    expr: >-
      max by (namespace, name) (last_over_time(kvfleet_backup_suspended[6h])) == 0
      and on (namespace) kvfleet_cluster_condition
      unless on (namespace) kvfleet_backup_suspended
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: KvBackup {{ $labels.namespace }}/{{ $labels.name }} was deleted, and the namespace has a KvCluster but no other KvBackup.
      description: Create it again, unless the cluster needs no backup. The alert ends six hours after the deletion.
      runbook_url: docs/operations/alerts.md#kvfleetbackupabsent
  - alert: KvfleetBackupTaskFailing
    expr: max by (namespace, name) (kvfleet_backup_task_failing) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A task of KvBackup {{ $labels.namespace }}/{{ $labels.name }} keeps failing.
      description: The repository may fill up, or restores become slower. Its Healthy condition names the task and the cause.
      runbook_url: docs/operations/alerts.md#kvfleetbackuptaskfailing
  - alert: KvfleetBackupDrillFailed
    expr: max by (namespace, name) (kvfleet_backup_drill_failed) == 1 unless on (namespace, name) kvfleet_backup_suspended == 1
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: A restore drill of KvBackup {{ $labels.namespace }}/{{ $labels.name }} failed.
      description: The backup may not be restorable. Its Verified condition names the Job and the failure.
      runbook_url: docs/operations/alerts.md#kvfleetbackupdrillfailed
  # A drill is due after one interval, and may take another, or at least an hour. The first one has a day.
  - alert: KvfleetBackupDrillOverdue
    expr: >-
      max by (namespace, name) (
        time() - kvfleet_backup_last_drill_timestamp_seconds
          > kvfleet_backup_drill_interval_seconds + clamp_min(kvfleet_backup_drill_interval_seconds, 3600)
        or (kvfleet_backup_last_full_timestamp_seconds offset 1d unless on (namespace, name) kvfleet_backup_last_drill_timestamp_seconds)
      )
      and on (namespace, name) kvfleet_backup_drill_interval_seconds > 0
      unless on (namespace, name) (kvfleet_backup_suspended == 1 or kvfleet_backup_drill_failed == 1)
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A restore drill of KvBackup {{ $labels.namespace }}/{{ $labels.name }} is overdue.
      description: The backup is not being tested. Check its Verified condition and the drill's Job.
      runbook_url: docs/operations/alerts.md#kvfleetbackupdrilloverdue
  - alert: KvfleetRestoreStalled
    expr: max by (namespace, name) (kvfleet_restore_condition{type="Stalled", status="True"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: KvRestore {{ $labels.namespace }}/{{ $labels.name }} is stalled.
      description: Its Ready condition gives the cause and the remedy. Delete it if you no longer want it.
      runbook_url: docs/operations/alerts.md#kvfleetrestorestalled
  - alert: KvfleetStandbyBehind
    expr: >-
      max by (namespace, name) (kvfleet_standby_current) == 0
      unless on (namespace, name) kvfleet_restore_condition{type="Current", reason=~"Loading|ClusterHibernated"}
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: The standby of KvRestore {{ $labels.namespace }}/{{ $labels.name }} is not current.
      description: A promotion would take longer, or lose more writes. Its Current condition gives the cause.
      runbook_url: docs/operations/alerts.md#kvfleetstandbybehind
  # The window bridges the restarts of a Job that keeps failing in the same load.
  - alert: KvfleetStandbyLoading
    expr: >-
      max by (namespace, name) (kvfleet_standby_current) == 0
      and on (namespace, name) max_over_time(kvfleet_restore_condition{type="Current", reason="Loading"}[15m])
    for: 12h
    labels: {severity: warning}
    annotations:
      summary: The standby of KvRestore {{ $labels.namespace }}/{{ $labels.name }} has been loading for 12 hours.
      description: It lacks the tenants that have no point in status.standby.tenants. Check the Job's log.
      runbook_url: docs/operations/alerts.md#kvfleetstandbyloading
  - alert: KvfleetStandbyUnverified
    expr: >-
      time() - min by (namespace, name) (kvfleet_standby_verified_timestamp_seconds) > 3 * 86400
      unless on (namespace, name) kvfleet_restore_condition{type="Current", reason="ClusterHibernated"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: A tenant of the standby {{ $labels.namespace }}/{{ $labels.name }} was last verified {{ $value | humanizeDuration }} ago.
      description: A difference from the backup would go unnoticed. Check the Job's log.
      runbook_url: docs/operations/alerts.md#kvfleetstandbyunverified
