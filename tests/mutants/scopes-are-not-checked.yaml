proves: a token allows only what its scopes name
file: node/src/state/access.rs
find: "rule.scopes.contains(&scope) &&"
replace: "(rule.scopes.contains(&scope) || !rule.scopes.is_empty()) &&"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::access"]
