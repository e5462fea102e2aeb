proves: a stray quotation mark in a CSV file stops an import, instead of joining the following rows into one value
file: cli/src/import/source/csv/rows.rs
find: doubled.chain(b"\"").all(|byte| raw.next() == Some(byte))
replace: doubled.chain(b"\"").all(|byte| raw.next() == Some(byte)) || !cell.is_empty()
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "import::source::csv::rows"]
