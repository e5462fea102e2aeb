proves: a member knows the epoch after a restart
file: node/src/admin/epoch.rs
find: |2-
  highest: AtomicU64::new(known),
replace: |2-
  highest: AtomicU64::new(0),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::epoch::tests::the_epoch_outlives"]
