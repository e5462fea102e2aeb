proves: hung reconciles leave workers for other namespaces
file: operator/src/runtime/controller/queue.rs
find: "held < max_share(held + free)"
replace: "held < held + max_share(free)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::hung_namespace_leaves_workers_for_others"]
