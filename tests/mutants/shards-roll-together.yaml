proves: a shard restarts no member before the earlier ones run the spec
file: operator/src/cluster/plan/rollout.rs
find: |2-
  other.is_rolling
replace: |2-
  other.is_rolling && other.shard > observed.shard
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
