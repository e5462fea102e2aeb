proves: what is rolled back is taken off the tenant's counters too
file: node/src/state/batch/savepoint.rs
find: "Some(UndoEntry::Usage(tenant, old)) => self.tables.usage.change(tenant, |usage| *usage = old),"
replace: "Some(UndoEntry::Usage(..)) => {}"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::savepoints"]
