proves: a converted reap leaves the rows that release 0.1.0 left
file: node/src/state/command.rs
find: "Command::Reap { limit } => maintain::reap::reap_converted(draft, limit.rows)?,"
replace: "Command::Reap { limit } if limit.rows == 0 => maintain::reap::reap_converted(draft, 0)?,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::rows_converted"]
