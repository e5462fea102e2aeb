proves: a backlog of one namespace is not served before the others
file: operator/src/runtime/fair_queue.rs
find: "self.cursor = entry.namespace_end();"
replace: "self.cursor = Entry::default();"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::namespaces_are_served_round_robin_oldest_first"]
