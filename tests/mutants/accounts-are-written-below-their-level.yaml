proves: no account row is written while the previous release may be in the group
file: node/src/state/accounts/commands.rs
find: batch.tables.level < Level::ACCESS
replace: batch.tables.level < Level::SHARDS
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::audit"]
