proves: an operation that reveals content needs the scope read
file: node/src/app/action.rs
find: "Operation::Pop(_) => READ_AND_WRITE"
replace: "Operation::Pop(_) => WRITE"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
