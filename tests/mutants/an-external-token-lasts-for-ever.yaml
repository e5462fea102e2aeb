proves: an external token must expire within a day
file: identity/src/external.rs
find: "latest_now.saturating_add(MAX_LIFETIME_SECONDS)"
replace: "latest_now.saturating_mul(MAX_LIFETIME_SECONDS)"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
