proves: a tenant's own expired records are found behind those of others
file: node/src/state/view/expired.rs
find: "const MAX_SEARCH_ROWS: usize = 100_000;"
replace: "const MAX_SEARCH_ROWS: usize = 1_000;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::bounds"]
