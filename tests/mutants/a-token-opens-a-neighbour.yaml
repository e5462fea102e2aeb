proves: a credential gives access only to its own tenant
file: node/src/app/admission.rs
find: "action.tenant != principal.claimed_name() {"
replace: "action.tenant.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
