proves: a rollback also restores the tenant's usage counters
file: node/src/state/batch/savepoint.rs
find: "Some(UndoEntry::Usage(tenant, old)) => self.tables.usage.change(tenant, |usage| *usage = old),"
replace: "Some(UndoEntry::Usage(..)) => {}"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::savepoints"]
