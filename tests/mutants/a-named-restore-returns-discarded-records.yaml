proves: naming a tenant does not undo its restore
file: backup/src/recovery/point.rs
find: "Some((EndCause::Replaced, end))"
replace: "Some((EndCause::Deleted, end))"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, restore_discarded]
