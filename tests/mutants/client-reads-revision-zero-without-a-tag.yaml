proves: the client never returns a record without its revision
file: clients/rust/src/data/records.rs
find: "revision: record_revision(&response)?,"
replace: "revision: record_revision(&response).unwrap_or(0),"
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::records"]
