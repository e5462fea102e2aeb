proves: a member refuses an admin call that is meant for another shard
file: node/src/admin/shard.rs
find: "*target == shard.to_string().as_str()"
replace: "!target.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::shard::"]
