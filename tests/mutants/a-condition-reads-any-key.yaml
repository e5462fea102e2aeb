proves: a condition needs a scope on its key
file: node/src/app/action.rs
find: "if !permissions.allows(Scope::Write, &check.key) {"
replace: "if check.key.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
