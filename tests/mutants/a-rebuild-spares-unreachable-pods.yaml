proves: unreachable pods are fenced too
file: operator/src/cluster/plan/rebuild.rs
find: ".is_none_or("
replace: ".is_some_and("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, other_members_are_fenced_before_the_rebuild_starts]
