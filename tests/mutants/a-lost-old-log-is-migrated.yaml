proves: a directory that has lost its log and vote is not migrated
file: node/src/migration.rs
find: "return Err(MigrationCause::LogLost);"
replace: "let _ = MigrationCause::LogLost;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
