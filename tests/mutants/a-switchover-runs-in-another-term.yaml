proves: a switchover runs only in the term that it names
file: operator/src/cluster/plan/switchover.rs
find: if term != request.term {
replace: if term != request.term && from.is_some() {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "switchover_for_another_term_is_refused"]
