proves: a page is limited by its size as JSON, not by the size of its values
file: node/src/http/response/page.rs
find: "let length = item::encoded_len(key, record, self.now_ms, self.options.detail);"
replace: "let length = record.charge(key);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::scans"]
