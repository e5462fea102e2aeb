# case: restore-acknowledged-by-name
# expect: acknowledgeDataLoss must be a UUID
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: acknowledged-by-name
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  acknowledgeDataLoss: prod
---
# case: restore-cluster-id-short
# expect: from.clusterId must be a UUID
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: cluster-id-short
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000}
---
# case: restore-name-too-long
# expect: metadata.name must be at most 55
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: rrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrr
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
---
# case: restore-no-source
# expect: from needs exactly one of backupRef and repository
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: no-source
spec:
  clusterRef: {name: prod}
  from: {identitySecret: key}
---
# case: restore-same-target
# expect: tenants has two entries with the same target
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: same-target
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  tenants: [{name: acme}, {name: rival, into: acme}]
---
# case: restore-spec-changed
# expect: the spec of a KvRestore may not change
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: spec-changed
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: spec-changed
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  acknowledgeDataLoss: 7b0c0000-0000-4000-8000-000000000001
---
# case: restore-tenant-with-namespace
# expect: tenants[].name must be a tenant's name
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: tenant-with-namespace
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  tenants: [{name: apps/acme}]
---
# case: restore-tenants-empty
# expect: tenants may not be empty
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: tenants-empty
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  tenants: []
---
# case: restore-time-without-zone
# expect: spec.time in body must be of type date-time
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: time-without-zone
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  time: 2026-12-01 09:30
---
# case: restore-two-sources
# expect: from needs exactly one of backupRef and repository
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: two-sources
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, repository: {volume: {claimName: backups}}}
---
# case: standby-added
# expect: standby may not be added or removed
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-added
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-added
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
# case: standby-force-to-follow
# expect: standby may change only from Follow
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-follow
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-follow
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Force
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-follow
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
# case: standby-force-to-promote
# expect: standby may change only from Follow
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-promote
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-promote
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Promote
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-promote
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Force
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-force-to-promote
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Promote
---
# case: standby-promote-to-follow
# expect: standby may change only from Follow
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-promote-to-follow
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Promote
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-promote-to-follow
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
# case: standby-removed
# expect: standby may not be added or removed
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-removed
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-removed
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
---
# case: standby-unknown-mode
# expect: supported values: "Follow", "Promote", "Force"
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-unknown-mode
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: follow
---
# case: standby-with-acknowledgement
# expect: standby and acknowledgeDataLoss may not both be set
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-with-acknowledgement
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
  acknowledgeDataLoss: 7b0c0000-0000-4000-8000-000000000001
---
# case: standby-with-other-change
# expect: the spec of a KvRestore may not change
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-with-other-change
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-with-other-change
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Force
  pod: {serviceAccountName: other}
---
# case: standby-with-tenants
# expect: standby and tenants may not both be set
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-with-tenants
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
  tenants: [{name: acme}]
---
# case: standby-with-time
# expect: standby and time may not both be set
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-with-time
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod, clusterId: 7b0c0000-0000-4000-8000-000000000001}
  standby: Follow
  time: '2026-12-01T09:30:00Z'
---
# case: standby-without-cluster-id
# expect: standby needs from.clusterId
apiVersion: kvfleet.dev/v1alpha1
kind: KvRestore
metadata:
  name: standby-without-cluster-id
spec:
  clusterRef: {name: prod}
  from: {backupRef: prod}
  standby: Follow
