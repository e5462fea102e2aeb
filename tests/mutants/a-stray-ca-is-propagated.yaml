proves: a CA that was added to one Secret manually does not reach the other
file: operator/src/cluster/plan/trust.rs
find: "bundles.iter().all("
replace: "bundles.iter().any("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, extra_ca_in_one_secret_is_removed]
