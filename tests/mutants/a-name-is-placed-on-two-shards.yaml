proves: a retry and a competing Tenant get the shard that was already chosen for the name
file: operator/src/tenant/apply/balancer.rs
find: "self.assignments.get(name)"
replace: "self.assignments.get(\"\")"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::balancer::"]
