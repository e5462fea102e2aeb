proves: a backup is not current before every tenant has had a recovery point
file: operator/src/backup/progress.rs
find: 'if status.tenants_without_point == 0 {'
replace: 'if status.lag_ms.is_some() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "backup::progress::tests::restarts_do_not"]
