proves: a write that is retried with its idempotency key is applied once
file: node/src/state/request_id.rs
find: "        batch.put_request(tenant.id, self.key, expires_ms, row)?;"
replace: "        batch.put_request(tenant.id, !self.key, expires_ms, row)?;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::idempotency"]
