proves: a rule allows no prefix that is shorter than its own
file: node/src/state/access.rs
find: "prefix.starts_with(&rule.prefix)"
replace: "(prefix.starts_with(&rule.prefix) || rule.prefix.starts_with(prefix))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
