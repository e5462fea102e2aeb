proves: a cluster's pods and claims are those of its own namespace
file: operator/src/runtime/caches/packed.rs
find: "cluster == name && key.0 == *namespace"
replace: "cluster == name && key.0 >= *namespace"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::packed::tests"]
