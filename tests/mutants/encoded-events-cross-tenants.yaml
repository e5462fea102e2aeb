proves: a feed never gets an event that was encoded for another tenant
file: node/src/changefeed/events.rs
find: "tenant: self.tenant,"
replace: "tenant: TenantId(self.tenant.0.min(1)),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::events::tests::event_is_found_only"]
