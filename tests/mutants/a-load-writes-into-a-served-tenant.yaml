proves: a load writes only under a staged storage id
file: node/src/state/transfers/load.rs
find: batch.tables.transfers.staged.get(&storage_id).cloned();
replace: batch.tables.transfers.staged.values().next().cloned();
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::transfers"]
