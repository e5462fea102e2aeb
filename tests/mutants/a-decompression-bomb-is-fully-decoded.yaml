proves: a compressed body uses no more memory than the limit on its decoded size
file: node/src/http/request/body.rs
find: if length > limit {
replace: if length == u64::MAX {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::request::body::tests::decompression_bomb_is_bounded_by_the_limit"]
