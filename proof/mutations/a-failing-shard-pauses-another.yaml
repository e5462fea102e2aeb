proves: a failure counts for the shard that failed
file: operator/src/runtime/turns.rs
find: |2-
  .or_default().queues.entry(asked)
replace: |2-
  .or_default().queues.entry(if why.is_empty() { asked } else { Asked::Shard(0) })
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::turns::tests::a_shard"]
