proves: only a request with an accepted token counts in a tenant's metrics
file: node/src/http/handle.rs
find: status.as_u16() < 400 || ctx.port.app.is_authenticated(principal);
replace: status.as_u16() != 401 || ctx.port.app.is_authenticated(principal);
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::tenant_metrics"]
