proves: a recovery point has nothing that was read after it
file: backup/src/catalog/chain.rs
find: increment.view() <= point.id.to
replace: increment.id.to <= point.id.to
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "chain_has_nothing_that_was_read_after_its_point"]
