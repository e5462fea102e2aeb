proves: a group with a majority is not rebuilt
file: operator/src/cluster/plan/rebuild.rs
find: "there.count() * 2 >"
replace: "there.count() >"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "a_group_that_may_have_a_quorum"]
