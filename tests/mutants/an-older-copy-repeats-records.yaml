proves: the older full copy continues after the last record that was sent
file: backup/src/merge/state.rs
find: "self.key <= self.destination.sent"
replace: "self.key < self.destination.sent"
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, older_copy_replaces]
