proves: a client that does not read an HTTP/2 response is disconnected
file: node/src/http/server/http2/streams.rs
find: 'progress.unsent_chunks > 0'
replace: 'progress.unsent_chunks > 1'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http2::tests::stalled_response"]
