proves: a member discards a bounded number of bytes to keep a connection
file: node/src/http/server/request_body.rs
find: "while discarded <= MAX_DISCARD_BYTES"
replace: "while discarded <= 4 * MAX_DISCARD_BYTES"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::server::tests::body_that_cannot"]
