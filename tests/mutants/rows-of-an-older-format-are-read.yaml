proves: a directory of an older format is refused before anything in it is touched
file: node/src/storage/format.rs
find: "found if found < FORMAT => Err(StoreError::OlderFormat { found }),"
replace: "found if found < FORMAT => Ok(true),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::crash"]
