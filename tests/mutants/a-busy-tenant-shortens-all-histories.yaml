proves: a busy tenant shortens its own history and no other
file: node/src/changefeed/index.rs
find: "self.tenants.iter().map(|(tenant, history)| (history.bytes, tenant.0))"
replace: "self.tenants.iter().map(|(tenant, _)| (0, tenant.0))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::busy_tenant_does_not_evict_other_history"]
