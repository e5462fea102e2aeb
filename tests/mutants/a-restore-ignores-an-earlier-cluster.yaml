proves: a restore does not take the backup of a cluster that was created again by default
file: backup/src/recovery/open.rs
find: "is_too_early || selection.implied_cluster"
replace: "is_too_early && selection.implied_cluster"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, created_again]
