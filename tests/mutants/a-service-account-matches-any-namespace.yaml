proves: a ServiceAccount grant applies to one namespace
file: node/src/auth/external.rs
find: "self.service_account() == Some((namespace, name))"
replace: "self.service_account().is_some_and(|own| own.1 == name && !namespace.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
