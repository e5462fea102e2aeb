proves: the operator connects only to the hosts in oidc.allowedHosts
file: operator/src/runtime/issuers/https.rs
find: "if !self.allowed_hosts.contains(&format!(\"{host}:{port}\")) {"
replace: "if self.allowed_hosts.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "host_that_is_not_allowed_is_never_contacted"]
