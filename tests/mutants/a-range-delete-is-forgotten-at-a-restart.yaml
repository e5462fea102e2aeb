proves: records that a range delete hides stay hidden after a restart
file: node/src/state/tables.rs
find: self.ranges = Arc::new(ranges);
replace: let _ = ranges;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::ranges"]
