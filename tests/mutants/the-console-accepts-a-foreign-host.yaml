proves: a page of another site cannot reach the console by rebinding its own host name to loopback
file: cli/src/console/access.rs
find: is_own_host && origin.is_none_or(
replace: (is_own_host || origin.is_none()) && origin.is_none_or(
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "console::access::tests::foreign_host"]
