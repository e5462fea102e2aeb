proves: a member applies no entry that raises the feature level above what its binary supports
file: node/src/state/maintenance/level.rs
find: "batch.tables.max_level.ensure_supports(level)?"
replace: "batch.tables.max_level.ensure_supports(level).unwrap_or(level)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::level::raise_to"]
