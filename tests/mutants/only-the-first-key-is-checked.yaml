proves: a read of several keys needs permission on each
file: node/src/app/action.rs
find: "keys.iter().enumerate();"
replace: "keys.iter().enumerate().take(1);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
