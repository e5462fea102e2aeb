proves: no feed continues across a restore as if nothing had changed
file: node/src/app/feed.rs
find: if revision < restored.revision =>
replace: if revision == u64::MAX =>
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::restores"]
