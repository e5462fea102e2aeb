proves: a push returns a list's metadata only to a reader
file: node/src/http/resource/list.rs
find: "if !may_read {"
replace: "if !may_read && request.key.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::push_returns"]
