proves: each step of a rotation waits until every member has loaded the one before
file: operator/src/cluster/plan/trust.rs
find: "input.lagging().next().is_none()"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, all_parties_trust_each_other_throughout_a_rotation]
