proves: the operator does not start with CRDs that would prune its shard status fields
file: operator/src/check.rs
find: "expected.get(\"items\")"
replace: "expected.get(\"item\")"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "check::"]
