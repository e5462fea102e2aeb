proves: an object that changes during its reconcile is reconciled again
file: operator/src/runtime/controller/queue.rs
find: |2-
  before.max(Some(cause))
replace: |2-
  before
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::changes_during_a_reconcile_requeue_once"]
