proves: the claims record the fence of a rebuild
file: operator/src/cluster/execute/fence.rs
find: "ANNOTATION_FENCE: json!(self).to_string(), "
replace: "ANNOTATION_FENCE: self.serial.to_string(), "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, a_recreated_kvcluster_finds_the_fence]
