proves: a position of another history is refused
file: node/src/changefeed/changed_keys.rs
find: 'if cache.contradicts(from) {'
replace: 'if cache.contradicts(from) && through == 0 {'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::copy::tests::position_of_another"]
