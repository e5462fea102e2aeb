proves: a grant ends at its expiry
file: node/src/app/principal.rs
find: "unix_seconds() < expiry"
replace: "unix_seconds() < expiry + 3_600"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::grant_edits"]
