proves: the model finds a lost node that is never replaced
file: operator/src/cluster/plan/volumes/loss.rs
find: "claim_missing.first()"
replace: "claim_missing.get(1)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, plan_is_safe_and_converges_under_random_faults]
