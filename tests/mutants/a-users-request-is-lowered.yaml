proves: a user's own expansion of a claim is not withdrawn
file: operator/src/cluster/plan/volumes/growth.rs
find: "volume.is_own_request && !is_rejected"
replace: "!is_rejected"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, reverted_expansion_is_lowered_as_far_as_kubernetes_allows]
