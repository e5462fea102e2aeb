name: quota-pressure-outlasts-the-consent
proves: a Tenant without the cluster's consent learns nothing about its usage
file: operator/src/tenant/status.rs
find: "pressure.filter(|_| has_cluster)"
replace: "pressure"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::status::tests::quota_pressure_outlasts"]
