proves: a member discards a bounded number of bytes of a refused body
file: node/src/http/server/socket.rs
find: |2-
  self.discarded >= DRAIN_BYTES
replace: |2-
  self.discarded >= 2 * DRAIN_BYTES
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::server::socket"]
