proves: only equal values keep their earlier notation
file: operator/src/cluster/notation.rs
find: "are_equal(&values(&candidate), &values(spec))"
replace: "are_equal(&values(spec), &values(spec))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, other_values_are_rolled_out]
