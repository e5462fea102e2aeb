proves: a second try and a rival go to the shard that was chosen for the name
file: operator/src/tenant/apply/balancer.rs
find: "self.assignments.get(name)"
replace: "self.assignments.get(\"\")"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::balancer::"]
