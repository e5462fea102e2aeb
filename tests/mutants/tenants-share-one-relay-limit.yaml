proves: a tenant's forwarded requests leave capacity for those of others
file: node/src/http/relay/share_keys.rs
find: |2-
  None => claims.shard.reverse_bits() ^ claims.tid
replace: |2-
  None => claims.shard
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::relayed_feeds"]
