proves: a hung shard leaves call permits for the others
file: operator/src/runtime/call_limiter.rs
find: |-
  {
              max_share(available)
          }
replace: "{ available }"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::a_shard_that_hangs_or_fails_delays_no_other"]
