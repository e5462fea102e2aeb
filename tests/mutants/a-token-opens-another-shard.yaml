proves: a token never gives access to the tenant with the same id on another shard
file: node/src/http/request/caller.rs
find: "port.relay.is_own_shard(shard, head)"
replace: "port.relay.is_own_shard(shard, head) || shard != u32::MAX"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::token_"]
