proves: a tenant whose history is incomplete is omitted from an increment
file: node/src/admin/copy/increment.rs
find: 'history.incomplete.contains(&tenant) || latest'
replace: 'history.incomplete.contains(&tenant) && latest'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::copy::tests::idle_shard"]
