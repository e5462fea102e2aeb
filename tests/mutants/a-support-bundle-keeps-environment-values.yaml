proves: a support bundle holds no value of an environment variable
file: cli/src/fleet/bundle/redact.rs
find: ("env" | "httpHeaders", Value
replace: ("httpHeaders", Value
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::bundle::redact"]
