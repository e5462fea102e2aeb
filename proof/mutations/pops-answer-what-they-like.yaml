proves: what a write takes off lists is bounded for the members that apply it
file: node/src/state/batch/write_cost.rs
find: "if self.cost.popped_bytes > MAX_POPPED_BYTES {"
replace: "if bytes > MAX_POPPED_BYTES {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::elements"]
