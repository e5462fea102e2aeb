proves: a linearizable scan reports an expiry only after the log has recorded it
file: node/src/state/view/expired.rs
find: now_ms > self.tables.clock_ms && self.tables.next_expiry_ms <= now_ms
replace: now_ms < self.tables.clock_ms && self.tables.next_expiry_ms <= now_ms
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::expiry"]
