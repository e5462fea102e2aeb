proves: a tenant is placed only after every shard that may hold it has responded
file: operator/src/tenant/apply/route.rs
find: |2-
  !is_stuck(cluster, *shard) || has_data(*shard)
replace: |2-
  !is_stuck(cluster, *shard) && has_data(*shard)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::route::"]
