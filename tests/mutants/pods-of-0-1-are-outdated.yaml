proves: the upgrade of the operator restarts no member of 0.1.0
file: operator/src/cluster/observe/release_0_1.rs
find: "Some(spec_hash(&pod_fields_of_0_1(spec), image))"
replace: "Some(spec_hash_of_0_1(&pod_fields_of_0_1(spec), image))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::release_0_1::newer_operator_keeps_pods_and_image"]
