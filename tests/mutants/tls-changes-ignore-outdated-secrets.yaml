proves: a change of TLS waits until the Tenants' Secrets are written
file: operator/src/cluster/plan/tls.rs
find: "(None, TenantSecrets::Outdated(_)) => None,"
replace: "(None, TenantSecrets::Outdated(_)) => Some(input.now),"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, outdated_tenant_secret_holds_back]
