proves: where members forward between shards, a token without a shard opens only shard 0
file: node/src/http/relay.rs
find: |2-
  claimed == 0 && self.links.is_none() &&
replace: |2-
  claimed == 0 &&
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::token_without"]
