proves: the Tenants of a cluster that is slow to answer leave places to those of the others
file: operator/src/runtime/turns.rs
find: |2-
  held + AT_A_TIME.saturating_sub(asking.len())
replace: |2-
  AT_A_TIME
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::turns::tests::all_shards"]
