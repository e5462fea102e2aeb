proves: failed logins are throttled
file: node/src/app/accounts/users.rs
find: "self.account_limits.record_failure(attempt);"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::accounts::wrong_tenant"]
