proves: a weight is proposed only once every member stores it
file: node/src/state/command.rs
find: '=> Level::WEIGHT,'
replace: '=> Level::ACCESS,'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::weight"]
