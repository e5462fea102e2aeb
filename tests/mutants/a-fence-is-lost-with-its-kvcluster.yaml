proves: the claims record the fence of a rebuild
file: operator/src/cluster/execute/fence.rs
find: "ANNOTATION_FENCE: json!(self).to_string(), "
replace: "ANNOTATION_FENCE: self.serial.to_string(), "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, recreated_cluster_finds_each_fence_on_any_claim_of_its_shard]
