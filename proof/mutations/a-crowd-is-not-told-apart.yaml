proves: a client address that fills a port gives its own connections before those of others
file: node/src/net/connections/roster.rs
find: "count * CROWD > limit"
replace: "count * CROWD > CROWD * CROWD * limit"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "net::connections::roster"]
