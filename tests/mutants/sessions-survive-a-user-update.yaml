proves: a new password or new permissions end the sessions of the user
file: node/src/state/accounts/users.rs
find: row.sessions.clear();
replace: row.sessions.shrink_to_fit();
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::users"]
