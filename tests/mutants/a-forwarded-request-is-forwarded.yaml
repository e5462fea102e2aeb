proves: a request takes one hop between shards at most
file: node/src/http/relay.rs
find: |2-
  head.extensions.get::<Forwarded>().is_some()
replace: |2-
  false
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::request_takes"]
