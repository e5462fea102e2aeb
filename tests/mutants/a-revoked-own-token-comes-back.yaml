proves: the revocation of a tenant's own token is final
file: node/src/state/access.rs
find: "&& issued_at >= self.own_token_since.unwrap_or(0)"
replace: "&& issued_at > 0"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::revoked_own"]
