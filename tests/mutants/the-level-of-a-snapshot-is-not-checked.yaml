proves: a snapshot of an unsupported feature level is rejected by its header
file: node/src/state/snapshot/receiver.rs
find: "max_level.ensure_supports(header.level)?;"
replace: "let _ = max_level.ensure_supports(header.level);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::level::snapshot"]
