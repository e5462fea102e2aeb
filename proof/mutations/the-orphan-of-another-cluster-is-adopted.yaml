proves: an orphan is adopted only with this cluster's labels
file: operator/src/runtime/adoption.rs
find: '.all(has)'
replace: '.any(has)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::adoption::"]
