proves: a backup starts a new timeline if the shard has lost a write that only a full copy has read
file: backup/src/agent/session.rs
find: if from != begin.from && from != begin.view {
replace: if from != begin.from && from == begin.view {
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "agent::history::lost_write_that_only_a_full_copy"]
