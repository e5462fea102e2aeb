proves: an object under another name is not restored
file: backup/src/repository/part.rs
find: if header.name != names::stem(name) {
replace: if header.name.is_empty() {
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "object_under_another_name_is_damaged"]
