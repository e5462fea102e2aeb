proves: the most recently written fence wins
file: operator/src/cluster/execute/fence.rs
find: "|(_, record)| record.serial"
replace: "|(_, record)| record.order.term"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, latest_fence_wins_after_crash_between_two_claims]
