# Unit tests of the chart's alerts, for `promtool test rules`. Each series lasts 20 minutes, longer than any `for`.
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
  - {series: 'kvfleet_tenant_used_bytes{namespace="a", name="acme"}', values: 89+0x20}
  - {series: 'kvfleet_tenant_quota_bytes{namespace="a", name="acme"}', values: 100+0x20}
  - {series: 'kvfleet_tenant_used_bytes{namespace="a", name="no-quota"}', values: 500+0x20}
  - {series: 'kvfleet_tenant_quota_bytes{namespace="a", name="no-quota"}', values: 0+0x20}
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
  - {series: 'kvfleet_tenant_used_bytes{namespace="a", name="cache"}', values: 100+0x20}
  - {series: 'kvfleet_tenant_quota_bytes{namespace="a", name="cache"}', values: 100+0x20}
  - {series: 'kvfleet_tenant_evicts{namespace="a", name="cache"}', values: 1+0x20}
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
  - {series: 'kvfleet_tenant_evicts{namespace="b", name="full"}', values: 1+0x20}
  - {series: 'kvfleet_tenant_used_bytes{namespace="a", name="full"}', values: 95+0x20}
  - {series: 'kvfleet_tenant_quota_bytes{namespace="a", name="full"}', values: 100+0x20}
  promql_expr_test:
  - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname!="KvfleetOperatorInactive"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="KvfleetOperatorLate"}', value: 1}
    - {labels: '{alertname="KvfleetClusterUnavailable", name="down"}', value: 1}
    - {labels: '{alertname="KvfleetClusterUnreachable", name="silent"}', value: 1}
    - {labels: '{alertname="KvfleetClusterDegraded", name="weak"}', value: 1}
    - {labels: '{alertname="KvfleetTenantNotReady", name="waiting"}', value: 1}
    - {labels: '{alertname="KvfleetTenantNearQuota", name="full"}', value: 1}
  - expr: count(ALERTS{alertstate="firing", alertname="KvfleetOperatorInactive"})
    eval_time: 20m
    exp_samples: [{labels: '{}', value: 1}]
