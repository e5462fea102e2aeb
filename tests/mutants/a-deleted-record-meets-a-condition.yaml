proves: a write treats a record that a range delete hides as absent
file: node/src/state/batch/records.rs
find: if self.tables.ranges.hiding(tenant, key, stored.revision).is_some() {
replace: if self.tables.ranges.hiding(tenant, key, u64::MAX).is_some() {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::ranges"]
