proves: no log entry is purged before the state machine has made it durable
file: node/src/raft/maintenance/purge_log/plan.rs
find: "        purge_to: desired.min(input.durable).min(input.min_kept_from),"
replace: "        purge_to: desired.min(input.min_kept_from),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::maintenance::purge_log"]
