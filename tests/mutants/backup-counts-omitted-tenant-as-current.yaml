proves: the lag of a tenant keeps growing until its own increments have closed the gap in its chain
file: backup/src/agent/progress.rs
find: if tenant.omitted_until.is_none() && !omitted.contains(id) {
replace: if !omitted.contains(id) {
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "agent::progress"]
