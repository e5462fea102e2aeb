proves: an orphan is adopted only with this cluster's labels
file: operator/src/runtime/adoption.rs
find: ".all(label_matches)"
replace: ".any(label_matches)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::adoption::"]
