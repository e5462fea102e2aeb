# One object of each kind, with the fields that make the operator export every metric of that kind.
KvCluster:
  spec: {storage: {size: 1Gi}}
  status:
    conditions: &conditions
    - &ready {type: Ready, status: "False", reason: ClusterHibernated, message: "", lastTransitionTime: &time "2026-01-01T00:00:00Z"}
    moves: [{id: "1", tenant: acme, from: 0, to: 1, phase: Copying}]
    retainedTenants: [{name: old, owner: default/old, shard: 0, storage: 1Ki, since: *time, id: "1"}]
Tenant:
  spec: {clusterRef: {name: example}, eviction: LeastRecentlyUsed}
  status:
    conditions:
    - *ready
    - {type: QuotaPressure, status: "True", reason: QuotaReached, message: "", lastTransitionTime: *time}
KvBackup:
  spec: {clusterRef: {name: example}, repository: {volume: {claimName: backups}}}
  status: {conditions: *conditions, behindSince: *time, lastFull: *time, lastDrill: {time: *time}}
KvRestore:
  spec: {clusterRef: {name: example}, from: {backupRef: example}, standby: Follow}
  status:
    conditions: *conditions
    standby: {tenants: [{name: acme, verifiedAt: *time}]}
