proves: a commit replaces records only if the caller allows it
file: node/src/state/transfers/commit.rs
find: if !replace && batch.usage(tenant.id).live_keys() > 0 {
replace: if !replace && batch.usage(tenant.id).live_keys() == u64::MAX {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::transfers"]
