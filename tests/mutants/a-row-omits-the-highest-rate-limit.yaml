proves: a row without a rate limit has the bytes and the meaning of release 0.2.0, so members of both releases have equal digests
file: node/src/state/codec/configuration.rs
find: |2-
      12 = rate_limit or RateLimit::DEFAULT_0_2,
replace: |2-
      12 = rate_limit or RateLimit::default(),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::golden"]
