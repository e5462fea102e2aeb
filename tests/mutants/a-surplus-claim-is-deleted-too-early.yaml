proves: a claim that a scale-down left is kept while a voter is missing
file: operator/src/cluster/plan/volumes/loss.rs
find: "is_healthy.then("
replace: "(is_healthy || true).then("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, surplus_claim_is_deleted_last_and_only_in_a_healthy_group]
