proves: a lost claim is deleted only while a majority has the data
file: operator/src/cluster/plan/volumes/loss.rs
find: |2-
  pod) * 2 >
replace: |2-
  pod) * 3 >
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lost_claim_is_deleted_only_if_a_majority_has_the_data]
