proves: a cached rejection of a token expires
file: node/src/auth/rejected.rs
find: "rejected_at.elapsed() < TTL"
replace: "rejected_at.elapsed() < 100 * TTL"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "auth::rejected"]
