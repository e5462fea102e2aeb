proves: looks that hang leave workers to other namespaces
file: operator/src/runtime/controller/queue.rs
find: |2-
  held < share(held + free)
replace: |2-
  held < held + share(free)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::a_namespace"]
