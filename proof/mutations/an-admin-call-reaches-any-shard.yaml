proves: a member refuses an admin call that is meant for another shard
file: node/src/admin/shard.rs
find: |2-
  *meant == own.to_string().as_str()
replace: |2-
  !meant.is_empty()
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::shard::"]
