proves: a user's own expansion of a claim is not withdrawn
file: operator/src/cluster/plan/volumes/growth.rs
find: "volume.is_own_request && !is_refused"
replace: "!is_refused"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, an_expansion_that_is_taken_back]
