proves: the survivor is chosen by term first
file: operator/src/cluster/plan/rebuild.rs
find: "(best.last_log_term, best.last_log_index)"
replace: "best.last_log_index"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, newest_log_wins_over_longest]
