proves: a user who is not an admin changes no other user
file: node/src/app/accounts.rs
find: "user == name)"
replace: "user.len() == name.len())"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::accounts::user_changes"]
