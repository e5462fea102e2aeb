proves: both branches of a transaction need permission
file: node/src/app/action.rs
find: "(\"/else\", &otherwise.operations)"
replace: "(\"/else\", otherwise.operations.get(..0).unwrap_or_default())"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
