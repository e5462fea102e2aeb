proves: a busy tenant shortens its own history and no other
file: node/src/changefeed/ledger.rs
find: "self.accounts.iter().map(|(tenant, account)| (account.bytes, tenant.0))"
replace: "self.accounts.iter().map(|(tenant, _)| (0, tenant.0))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::a_busy_tenant"]
