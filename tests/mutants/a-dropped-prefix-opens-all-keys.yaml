proves: a rule whose prefix kubectl dropped is not applied
file: operator/src/runtime/caches/tenants.rs
find: '"prefix":null'
replace: '"prefix":nil'
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, test_prefix_that_kubectl_drops]
