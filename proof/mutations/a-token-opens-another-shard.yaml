proves: a token never gives access to the tenant with the same id on another shard
file: node/src/http/request/context.rs
find: |2-
  !self.port.relay.is_own_shard(claims.shard, &self.head)
replace: |2-
  claims.shard == u32::MAX
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::token_"]
