proves: a backlog of one namespace is not served before the others
file: operator/src/runtime/line.rs
find: |2-
  self.served = entry.end();
replace: |2-
  self.served = Entry::default();
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::namespaces_take"]
