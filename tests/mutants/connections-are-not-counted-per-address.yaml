proves: a client address that fills a port loses its own connections before those of others
file: node/src/net/connections/limiter.rs
find: "count * HEAVY_DIVISOR > limit"
replace: "count * HEAVY_DIVISOR > HEAVY_DIVISOR * HEAVY_DIVISOR * limit"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "net::connections::limiter"]
