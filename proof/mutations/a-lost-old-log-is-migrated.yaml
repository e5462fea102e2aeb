proves: a directory that has lost its log and vote is not migrated
file: node/src/migration.rs
find: "return Err(Cause::LogLost);"
replace: "let _ = Cause::LogLost;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::refusals"]
