proves: the body of a reset HTTP/2 stream is never taken for the whole value
file: node/src/http/server/http2/request_body.rs
find: 'None if !self.is_end_stream() =>'
replace: 'None if !self.is_end_stream() && false =>'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http2::tests::body_of_a_reset"]
