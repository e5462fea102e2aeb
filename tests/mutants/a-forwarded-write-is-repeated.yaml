proves: a forwarded write whose outcome is unknown is not sent again
file: node/src/http/relay.rs
find: |2-
  matches!(head.method, Method::GET | Method::HEAD)
replace: |2-
  (head.method != Method::PUT)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::write_with_a_lost_response"]
