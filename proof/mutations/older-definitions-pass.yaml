proves: an operator does not start on definitions that would drop what it records of a shard
file: operator/src/check.rs
find: "expected.get(\"items\")"
replace: "expected.get(\"item\")"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "check::"]
