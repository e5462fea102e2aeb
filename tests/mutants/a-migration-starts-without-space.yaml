proves: the migration checks the free space before it writes
file: node/src/migration.rs
find: "if free < needed {"
replace: "if free == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
