proves: rows that lack purged entries are not migrated
file: node/src/migration.rs
find: "if applied < Some(purged.index)"
replace: "if applied < Some(0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::failures"]
