proves: reuse of a refresh token after 30 seconds ends its session
file: node/src/state/accounts/sessions.rs
find: if is_recent && session.previous_refresh
replace: if (is_recent || now_ms > 0) && session.previous_refresh
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::sessions"]
