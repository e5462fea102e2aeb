proves: a connection to the source of a hello counts only if the member itself answers
file: node/src/peer/tls_dialer.rs
find: ".await.ok().filter(Established::reaches_target),"
replace: .await.ok(),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::stale_names"]
