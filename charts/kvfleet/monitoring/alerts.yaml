# Prometheus rules for the operator's metrics. In the first rule, the chart replaces the name `kvfleet` with that of the release's Lease.
# No alert fires for an intended state: hibernation, a pause, a fenced member or a full cache.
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
  - alert: KvfleetOperatorLate
    expr: kvfleet_operator_objects_late > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Reconciliation is overdue for {{ $value }} objects of kind {{ $labels.kind }}.
      description: Their status may be stale. The operator's log names them.
  - alert: KvfleetClusterUnavailable
    expr: max by (namespace, name) (kvfleet_cluster_condition{type="Available", status="False", reason!~"Hibernated|Waking|NotFormed"}) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: KvCluster {{ $labels.namespace }}/{{ $labels.name }} has no quorum.
      description: Its Available condition names the missing members.
  - alert: KvfleetClusterUnreachable
    expr: max by (namespace, name) (kvfleet_cluster_condition{type="Available", status="Unknown"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The operator cannot reach the members of KvCluster {{ $labels.namespace }}/{{ $labels.name }}.
      description: They may still be serving. The Available condition gives the cause.
  - alert: KvfleetClusterDegraded
    expr: max by (namespace, name) (kvfleet_cluster_condition{type="Degraded", status="True", reason!="MemberFenced"}) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: KvCluster {{ $labels.namespace }}/{{ $labels.name }} is degraded.
      description: Its Degraded condition gives the cause and the remedy.
  - alert: KvfleetTenantNotReady
    expr: max by (namespace, name) (kvfleet_tenant_ready) == 0 unless on (namespace, name) kvfleet_tenant_cluster_on_hold
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Tenant {{ $labels.namespace }}/{{ $labels.name }} is not ready.
      description: Its Ready condition gives the cause.
  - alert: KvfleetTenantNearQuota
    expr: >-
      max by (namespace, name) (kvfleet_tenant_used_bytes / (kvfleet_tenant_quota_bytes > 0)) > 0.9
      unless on (namespace, name) kvfleet_tenant_evicts
    for: 15m
    labels: {severity: info}
    annotations:
      summary: Tenant {{ $labels.namespace }}/{{ $labels.name }} uses {{ $value | humanizePercentage }} of its storage quota.
      description: At the quota, its writes are rejected. Raise quota.storage, or delete records.
