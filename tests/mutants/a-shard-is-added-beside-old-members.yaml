proves: shards are added only when the members forward requests
file: operator/src/cluster/shards/count.rs
find: |2-
  first.level >= Some(LEVEL_SHARDS)
replace: |2-
  first.level.is_some()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
