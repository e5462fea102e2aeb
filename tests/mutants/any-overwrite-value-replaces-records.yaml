proves: only the target cluster's id acknowledges that a restore replaces records
file: backup/src/restore/plan.rs
find: id.trim().eq_ignore_ascii_case(cluster)
replace: id.is_empty() == cluster.is_empty()
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "restore::refused_restore"]
