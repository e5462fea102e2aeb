name: the-leader-ignores-a-revocation
proves: the leader refuses a write that was admitted before a revocation
file: node/core/src/raft/access.rs
find: "view.revocations(tenant.permanent_id()) > revision"
replace: "view.revocations(tenant.permanent_id()) == u64::MAX"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: the-leader-ignores-a-new-configuration
proves: the leader refuses a write that was admitted before a change of its tenant
file: node/core/src/raft/access.rs
find: "tenant.revision > revision"
replace: "tenant.revision == u64::MAX"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: a-lagging-member-trusts-its-view
proves: a member with an old view takes a barrier before a local read
file: node/core/src/raft/access.rs
find: "now < *deadline"
replace: "now == *deadline"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: a-revocation-does-not-outlast-the-lease
proves: a revocation waits until the lease of a silent voter has expired
file: node/core/src/raft/access.rs
find: "Duration::from_millis(1_250)"
replace: "Duration::from_millis(1)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: a-suspended-admin-creates-a-token
proves: a change of accounts is admitted behind a barrier
file: node/core/src/app/accounts.rs
find: "self.app.admit_behind_barrier(principal, action, deadline)"
replace: "self.app.admit_part(principal, action, deadline)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: a-revoked-subscriber-gets-a-message
proves: each message is authorised for its recipient
file: node/src/redis/executor/keyspace/pubsub.rs
find: "Keys::One(&key));\n            // A subscription"
replace: "Keys::One(&key)) || !subscription.is_for_events();\n            // A subscription"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: a-removed-tenant-stays-in-service
proves: a tenant that the file lacks is suspended
file: node/core/src/standalone/provision.rs
find: "spec.config.limits.access = Access::Suspended;"
replace: "spec.config.limits.access = Access::ReadOnly;"
prepare: [[make, build]]
check: [dev/pytest, tests/access/test_tenants_file.py, -k, removed_tenant]
---
name: the-file-suspends-a-tenant-of-the-admin-port
proves: only the tenants of an earlier file are suspended
file: node/core/src/standalone/tenants.rs
find: " && tenant.config.owner == owner(&tenant.name)"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/access/test_tenants_file.py, -k, removed_tenant]
---
name: the-file-suspends-a-moved-tenant
proves: a tenant that came by a move stays in service
file: node/core/src/standalone/provision.rs
find: "if report.origin.is_some() {"
replace: "if report.origin.is_some() && declared.len() > 1 {"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_routing.py, -k, provisioning_neither]
