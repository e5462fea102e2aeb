proves: a connection that is closed to free a slot has not started a request
file: node/src/net/connections/activity.rs
find: "(phase != SHED).then_some(BUSY)"
replace: "(phase <= SHED).then_some(BUSY)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "net::connections::activity"]
