proves: a binary opens no rows of a feature level that it does not support
file: node/src/state/meta.rs
find: "max_level.ensure_supports(Level(level))"
replace: "Ok(max_level.ensure_supports(Level(level)).unwrap_or(Level(level)))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::level::rows"]
