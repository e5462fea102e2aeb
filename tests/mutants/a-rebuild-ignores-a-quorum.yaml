proves: a group with a majority is not rebuilt
file: operator/src/cluster/plan/rebuild.rs
find: "present.count() * 2 >"
replace: "present.count() >"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, group_that_may_have_a_quorum_is_not_rebuilt]
