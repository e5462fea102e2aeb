proves: a revoked token takes none of its successor's places in the relay
file: node/src/http/relay/accounts.rs
find: |2-
  TenantId(newest.account ^ OTHER)
replace: |2-
  TenantId(newest.account)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shards::earlier_tokens"]
