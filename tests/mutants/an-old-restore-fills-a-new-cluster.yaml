proves: no other restore starts while a cluster waits for its initial restore
file: operator/src/restore/plan.rs
find: ".filter(|_| !observed.is_awaited())"
replace: ".filter(|name| name.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, initial_restore_runs_before_an_earlier_one]
