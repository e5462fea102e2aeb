proves: a login needs the right password
file: node/src/app/accounts/sessions.rs
find: "Some(found) if is_match => found,"
replace: "Some(found) if is_match || found.1.id != 0 => found,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::accounts::wrong_tenant"]
