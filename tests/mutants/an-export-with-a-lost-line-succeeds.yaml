proves: kubectl kv export fails if fewer records arrive than the member sent
file: cli/src/records/export/lines.rs
find: if line.count == Some(received) =>
replace: if line.count >= Some(received) =>
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "records::export::lines"]
