proves: only an admin changes permissions
file: node/src/app/accounts/users.rs
find: "if change.permissions.is_some() || change.current_password.is_none() {"
replace: "if change.current_password.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::accounts::user_changes"]
