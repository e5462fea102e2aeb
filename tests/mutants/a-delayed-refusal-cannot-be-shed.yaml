proves: clients without a token cannot fill a port with delayed refusals
file: node/src/net/connections/activity.rs
find: "REFUSING => Some((ShedClass::Slow, since)),"
replace: "REFUSING => None,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::server::tests::waiting_refusal"]
