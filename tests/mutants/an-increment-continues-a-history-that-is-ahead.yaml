proves: a view of another history is refused if the shard is ahead of it
file: node/src/changefeed/changed_keys.rs
find: 'if from_is_view && cache.overtakes(from) {'
replace: 'if from_is_view && cache.overtakes(from) && through == 0 {'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::copy::tests::view_of_a_shorter"]
