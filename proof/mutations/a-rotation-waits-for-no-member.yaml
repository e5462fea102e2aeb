proves: each step of a rotation waits until every member has loaded the one before
file: operator/src/cluster/plan/trust.rs
find: "evidence.behind().next().is_none()"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "every_party_accepts_every_other"]
