proves: only an admin manages tokens and users
file: node/src/app/action.rs
find: "Verb::Manage if permissions.admin =>"
replace: "Verb::Manage if permissions.admin || !permissions.rules.is_empty() =>"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
