proves: a connection to the source address of a hello is used only if the expected member responds
file: node/src/peer/tls_dialer.rs
find: ".await.ok().filter(Established::reaches_target),"
replace: .await.ok(),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::stale_names"]
