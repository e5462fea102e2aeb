proves: a member discards a bounded number of bytes of a refused body
file: node/src/http/server/socket.rs
find: "self.discarded >= MAX_DRAIN_BYTES"
replace: "self.discarded >= 2 * MAX_DRAIN_BYTES"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::server::socket"]
