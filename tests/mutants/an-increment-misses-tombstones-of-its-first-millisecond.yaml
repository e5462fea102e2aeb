proves: a tombstone without a revision reaches the backup
file: node/src/admin/copy/increment.rs
find: 'view.tombstones_since(tenant, self.from.time_ms)'
replace: 'view.tombstones_since(tenant, self.from.time_ms + 1)'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::copy::tests::model::every_point_equals_the_state_in_histories_0"]
