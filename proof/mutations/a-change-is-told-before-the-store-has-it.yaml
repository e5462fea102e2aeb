proves: no change is told that has not happened
file: node/src/changefeed/writer.rs
find: if changes.after != revision {
replace: if changes.after < revision {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::changes_that_the_store_has_not_taken"]
