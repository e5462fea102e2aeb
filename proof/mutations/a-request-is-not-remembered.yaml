proves: a write that is sent again with its idempotency key is done once
file: node/src/state/request_id.rs
find: "        batch.put_request(tenant.id, self.key, expires_ms, row)?;"
replace: "        batch.put_request(tenant.id, !self.key, expires_ms, row)?;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::idempotency"]
