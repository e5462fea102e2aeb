proves: the zstd window of an import counts against its tenant's memory
file: node/src/http/request/lines.rs
find: "decoder_bytes(0) + window;"
replace: "decoder_bytes(0) + window.min(1);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::request::lines"]
