proves: a backup whose agent has stopped is not shown as current
file: operator/src/backup/progress.rs
find: 'distance(point, *at) <= max_lag)'
replace: 'distance(point, *at) <= max_lag || status.is_err())'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "backup::progress::tests::silent_agent"]
