proves: the fence written last counts
file: operator/src/cluster/execute/fence.rs
find: "|(_, record)| record.serial"
replace: "|(_, record)| record.order.term"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, the_fence_written_last]
