proves: a connection that is let go to make room has begun no request
file: node/src/net/connections/activity.rs
find: "(phase != SHED).then_some(BUSY)"
replace: "(phase <= SHED).then_some(BUSY)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "net::connections::activity"]
