proves: an import reports a key that its source has twice, instead of overwriting the first value
file: cli/src/import/duplicates.rs
find: if key > self.greatest.as_str() {
replace: if key >= self.greatest.as_str() {
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "import::duplicates"]
