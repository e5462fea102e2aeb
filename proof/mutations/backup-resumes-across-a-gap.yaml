proves: an agent does not continue a chain that has a gap in the repository
file: backup/src/agent/resume.rs
find: coverages.iter().filter(|coverage| coverage.reach >= position);
replace: coverages.iter().filter(|coverage| coverage.reach >= position.min(coverage.reach));
prepare: [[cargo, build, --locked, -p, kvfleet-node, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "agent::resume::gap_in_the_repository"]
