proves: a member refuses a write below the highest epoch that it has seen
file: node/src/admin/epoch.rs
find: |2-
  if epoch >= highest {
replace: |2-
  if epoch + 1 >= highest {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::epoch::tests::stale_epoch_is_rejected_even_if_persisting_fails"]
