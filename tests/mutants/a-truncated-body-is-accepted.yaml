proves: a truncated compressed value is never stored
file: node/src/http/request/decoder.rs
find: "if self.in_stream || self.streams == 0 {"
replace: if self.streams == 0 {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::bodies::hostile"]
