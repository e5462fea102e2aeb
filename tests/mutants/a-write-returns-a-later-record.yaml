proves: a response has the record of its own write
file: node/src/app/written.rs
find: "record.revision == revision"
replace: "record.revision >= revision"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, its_own_write]
