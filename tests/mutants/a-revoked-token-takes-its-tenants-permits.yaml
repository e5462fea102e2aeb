proves: a revoked token takes none of its successor's relay permits
file: node/src/http/relay/share_keys.rs
find: "TenantId(newest.key ^ ALTERNATE_BIT)"
replace: "TenantId(newest.key)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::earlier_tokens"]
