proves: a claim that was scaled away stays while a voter is missing
file: operator/src/cluster/plan/volumes/loss.rs
find: |2-
  is_whole.then(
replace: |2-
  (is_whole || true).then(
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, a_claim_is_retired_after]
