proves: a member keeps the epoch across a restart
file: node/src/admin/epoch.rs
find: "highest: AtomicU64::new(epoch),"
replace: |2-
  highest: AtomicU64::new(0),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::epoch::tests::epoch_survives_restart"]
