name: a-backlog-is-held-in-memory
proves: a backlog of committed entries may be larger than memory
file: node/core/src/raft/engine/log_store.rs
find: "*bytes = Bytes::new();"
replace: "*bytes = Bytes::clone(bytes);"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, backlog_is_collected_without]
---
name: a-follower-that-cannot-write-looks-healthy
proves: a follower whose log is blocked does not count as live
file: node/core/src/raft/service.rs
find: "if result.is_ok() && parts.health"
replace: "if result.is_err() && parts.health"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, follower_that_cannot_write]
fails_with: aware of the blocked log
---
name: a-change-keeps-an-unfinished-joint-configuration
proves: a leader leaves a joint configuration before it makes another change
file: node/core/src/raft/membership/runner.rs
find: ".get_joint_config().len() > 1;"
replace: ".get_joint_config().len() > 2;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, change_leaves_an_unfinished_joint]
---
name: an-uncommitted-removal-succeeds
proves: a retried change succeeds only once it is committed
file: node/core/src/raft/membership/runner.rs
find: "if is_committed =>"
replace: "if is_committed || true =>"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, uncommitted_removal]
---
name: an-uncommitted-removal-hides-its-member
proves: the operator keeps the pod of a member whose removal may be undone
file: node/core/src/raft/membership/report.rs
find: "filter(|_| group.is_some())"
replace: "filter(|_| false)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, uncommitted_removal]
