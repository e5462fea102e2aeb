proves: an unset shell variable in --allow gives no access to all keys
file: cli/src/accounts/permissions.rs
find: Some("") => Err(
replace: Some("") if scopes.is_empty() => Err(
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "accounts::permissions"]
