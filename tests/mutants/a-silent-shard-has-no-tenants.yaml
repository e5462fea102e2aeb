proves: a tenant is not reported absent while a shard does not respond
file: node/src/http/relay/directory.rs
find: "is_complete &= has_tenant.is_some();"
replace: "is_complete |= has_tenant.is_some();"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::tenant_is_not_reported"]
