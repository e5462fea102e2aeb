proves: a restore without a time is refused after a loss of data
file: backup/src/recovery/point.rs
find: "if !follows_restore {"
replace: "if !follows_restore && name.is_empty() {"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, after_a_loss]
