proves: the feed publishes no uncommitted change
file: node/src/changefeed/writer.rs
find: if changes.after != revision {
replace: if changes.after < revision {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::uncommitted_changes_are_discarded"]
