proves: every key of a write is checked once its body is parsed
file: node/src/app/operations.rs
find: "Keys::Write(&write)"
replace: "Keys::InBody"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
