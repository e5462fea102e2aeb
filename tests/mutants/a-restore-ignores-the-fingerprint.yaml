proves: a chain whose records differ from the fingerprint of its recovery point is refused
file: backup/src/merge/state.rs
find: .filter(|expected| *expected != self.at_point)
replace: .filter(|expected| expected.count > self.at_point.count)
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "merge::tests::increment_that_lacks_a_key"]
