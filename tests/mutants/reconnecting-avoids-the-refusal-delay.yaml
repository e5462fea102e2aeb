proves: a client that reconnects for each refused request is delayed too
file: node/src/net/connections/throttle.rs
find: ".max(of_address)"
replace: ".max(of_address.min(0))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "throttle::tests::reconnecting"]
