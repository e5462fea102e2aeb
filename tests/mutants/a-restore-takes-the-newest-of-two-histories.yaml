proves: a restore does not choose between a cluster and its copy
file: backup/src/recovery/writers.rs
find: "other.first_copy_ms().is_none()"
replace: "other.first_copy_ms().is_some()"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, copy_of_the_volumes]
