proves: an agent does not continue a chain that has a gap in the repository
file: backup/src/agent/summary.rs
find: (increment.id.from..increment.id.to).contains(reach)
replace: (Position::default()..increment.id.from.max(increment.id.to)).contains(reach)
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "agent::resume::gap_in_the_repository"]
