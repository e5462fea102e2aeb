proves: the bytes that one write pops from lists are bounded
file: node/src/state/batch/write_cost.rs
find: "if self.cost.popped_bytes > MAX_POPPED_BYTES {"
replace: "if bytes > MAX_POPPED_BYTES {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::elements"]
