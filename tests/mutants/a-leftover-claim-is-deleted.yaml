proves: a claim that an earlier operator's scale-down left is kept
file: operator/src/cluster/observe/volumes.rs
find: "ordinal >= count"
replace: "ordinal > count"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_claims_that_this_operator]
