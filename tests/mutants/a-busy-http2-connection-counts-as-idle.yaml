proves: an HTTP/2 connection is not shed as idle while one of its streams is open
file: node/src/http/server/http2/streams.rs
find: 'if state.open.is_empty() {'
replace: 'if state.open.len() < 2 {'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http2::tests::connection_is_idle"]
