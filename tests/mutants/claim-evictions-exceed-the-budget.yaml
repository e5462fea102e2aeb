proves: members on deleted claims are evicted one at a time
file: operator/src/cluster/plan/volumes/loss.rs
find: |2-
  if is_guarded && let
replace: |2-
  if is_guarded && !serves && let
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, members_on_deleted_claims]
