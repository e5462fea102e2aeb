proves: a feed needs permission on its prefix
file: node/src/app/feed.rs
find: "Keys::Prefix(prefix)"
replace: "if prefix.contains('\\0') { Keys::Prefix(prefix) } else { Keys::InBody }"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
