proves: going back to a CA that the members trust waits for none of them
file: operator/src/cluster/plan/trust.rs
find: "is_rollback || !trusted"
replace: "is_rollback && !trusted"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, rollback_to_the_old_ca_waits_for_no_member]
