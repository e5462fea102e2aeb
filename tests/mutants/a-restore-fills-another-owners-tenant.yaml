proves: a restore does not give records to another owner's tenant that has the same name
file: backup/src/restore/plan.rs
find: if former == *owner {
replace: if former == *owner || !owner.is_empty() {
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "restore::refused_restore"]
