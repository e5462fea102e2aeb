proves: another cluster's claim is neither expanded nor deleted
file: operator/src/cluster/observe/volumes.rs
find: |2-
  id.is_some() && claims
replace: |2-
  id.is_some() || claims
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_claims_with_matching_name_and_id_count]
