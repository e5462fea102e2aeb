proves: a shard that hangs leaves turns to the others
file: operator/src/runtime/turns.rs
find: |2-
  { share(left) }
replace: |2-
  { left }
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::turns::tests::a_shard"]
