proves: a connection is not reused after a body with invalid framing
file: node/src/http/server/request_body.rs
find: "self.return_to = None;"
replace: "self.return_to = self.return_to.take();"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::server::tests::body_that_cannot"]
