proves: a record that a pending range delete hides is not restored
file: backup/src/merge/increments.rs
find: point.ranges.clone_from(&section.ranges);
replace: point.ranges.clear();
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "merge::tests::every_point"]
