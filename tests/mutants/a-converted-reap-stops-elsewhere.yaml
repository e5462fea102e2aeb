proves: a converted reap leaves the rows that release 0.1.0 left
file: node/src/state/command.rs
find: "Command::Reap { limit } => maintenance::reap::reap_legacy(batch, limit.rows)?,"
replace: "Command::Reap { limit } if limit.rows == 0 => maintenance::reap::reap_legacy(batch, 0)?,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::rows_converted"]
