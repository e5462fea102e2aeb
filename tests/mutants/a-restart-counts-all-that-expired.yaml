proves: a restarted member decides quotas by the same count of expired records as the others
file: node/src/state/tables.rs
find: Some(counted) => (self.ttl_counted, self.next_expiry_ms) = (counted.to_vec(), self.clock_ms),
replace: "Some(_) => self.mark_all_counted(),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::bounds"]
