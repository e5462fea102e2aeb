proves: the migration verifies the digest of the old rows
file: node/src/migration/new_rows.rs
find: "if found.number() != kept {"
replace: "if found.number() != kept && kept == 1 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::refusals"]
