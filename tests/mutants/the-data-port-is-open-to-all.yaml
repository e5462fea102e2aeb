proves: the NetworkPolicy allows only what the spec requests
file: operator/src/cluster/objects/network_policy.rs
find: |2-
  type_ != ServiceType::ClusterIP
replace: |2-
  type_ != ServiceType::LoadBalancer
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::objects::platform_tests::"]
