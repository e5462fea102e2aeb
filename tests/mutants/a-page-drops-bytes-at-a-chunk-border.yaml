proves: bytes that cross the border of a response chunk continue in the next chunk
file: node/src/http/response/body.rs
find: "bytes = rest;"
replace: "bytes = rest.split_at(rest.len()).1;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::response::body::tests"]
