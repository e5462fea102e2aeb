proves: a login is refused if the password changed after it was verified
file: node/src/state/accounts/sessions.rs
find: row.user.password == *verified
replace: row.user.password == *verified || row.user.name == user
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::users"]
