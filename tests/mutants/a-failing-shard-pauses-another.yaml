proves: a failure delays only the shard that failed
file: operator/src/runtime/call_limiter.rs
find: ".or_default().queues.entry(target)"
replace: ".or_default().queues.entry(if reason.is_empty() { target } else { CallTarget::Shard(0) })"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::a_shard_that_hangs_or_fails_delays_no_other"]
