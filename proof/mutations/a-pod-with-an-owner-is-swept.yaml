proves: only members without an owner are deleted after their KvCluster
file: operator/src/cluster/orphans.rs
find: "!pod.owner_references().is_empty() || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_a_member_without_an_owner]
