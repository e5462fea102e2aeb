proves: a restore that runs again does not replace the records of a tenant that was created since
file: backup/src/restore/plan.rs
find: let is_kept = certain.contains(name)
replace: let is_kept = !certain.is_empty()
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "restore::repeated_restore"]
