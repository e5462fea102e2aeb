proves: leadership does not move between cordoned nodes
file: operator/src/cluster/plan/volumes/drain.rs
find: "!infra.cordoned.contains(pod) &&"
replace: |2-
  pod != leader &&
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, leadership_moves_only]
