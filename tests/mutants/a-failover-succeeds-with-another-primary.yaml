proves: kubectl kv failover reports success only when the requested member is the primary
file: cli/src/operations/failover/handover.rs
find: Some(target) if target != primary
replace: Some(target) if target.is_empty()
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "operations::failover"]
