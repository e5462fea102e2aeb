proves: a recreated cluster runs every shard that has data
file: operator/src/cluster/shards/count.rs
find: |2-
  last_with_data(cluster, status, claims)
replace: |2-
  last_with_data(cluster, status, claims).filter(|_| false)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
