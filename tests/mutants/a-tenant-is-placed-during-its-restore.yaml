proves: a Tenant is not placed while a restore may create its tenant
file: operator/src/tenant/apply/placement.rs
find: "if needs_placement(observed, cluster) {"
replace: "if needs_placement(observed, cluster) && cluster.spec.maintenance.paused {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restores_run_one_at_a_time]
