proves: a quarantined member is not released by a request that is addressed to another shard
file: node/src/admin/quarantined.rs
find: .layer(middleware::map_request_with_state(member.shard, shard::check))
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, member_with_damaged_log_is_quarantined]
