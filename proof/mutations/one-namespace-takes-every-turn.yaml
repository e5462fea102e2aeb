proves: a namespace that floods a shared cluster leaves turns to the others
file: operator/src/runtime/turns.rs
find: |2-
  held < share(held + free)
replace: |2-
  held < held + free
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::turns::tests::a_namespace"]
