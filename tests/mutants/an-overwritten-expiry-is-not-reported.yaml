proves: the feed reports the expiry of a record that is overwritten before it is swept
file: node/src/state/batch/records.rs
find: "old.is_expired(self.tables.clock_ms)"
replace: "old.is_expired(0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::feeds::write_over_an_expired_record"]
