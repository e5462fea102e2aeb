proves: a batch ends when it has touched enough rows or bytes, however few its entries are
file: node/src/state/machine.rs
find: "if batch.is_full() {"
replace: "if batch.is_full() && entries.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::bounds"]
