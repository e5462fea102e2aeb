proves: kubectl kv restart reports success only when every pod was created after the request
file: cli/src/operations/restart/progress.rs
find: created.0 >= self.restarted_at
replace: created.0 >= Timestamp::UNIX_EPOCH
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "operations::restart"]
