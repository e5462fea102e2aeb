proves: a default that a newer operator adds changes no spec hash
file: operator/src/cluster/spec_hash.rs
find: |2-
  json!({"storage": {"size": "1Gi"}})
replace: |2-
  json!({"storage": {"size": "1Gi"}, "spread": "Required"})
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::objects::platform_tests::"]
