proves: a ServiceAccount grant applies to one namespace
file: node/src/auth/credential.rs
find: "namespace == ns && name == n"
replace: "namespace.is_empty() == ns.is_empty() && name == n"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
