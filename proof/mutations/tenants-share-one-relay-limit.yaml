proves: a tenant's forwarded requests leave capacity for those of others
file: node/src/http/relay/share_keys.rs
find: |2-
  shard.reverse_bits() ^ claims.tid
replace: |2-
  shard
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::relayed_feeds"]
