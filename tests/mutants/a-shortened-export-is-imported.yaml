proves: an import fails when records of the export are missing
file: node/src/http/request/operations/import_line.rs
find: "if count > records || (count < records"
replace: "if count == u64::MAX || (count < records"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::imports::end_line"]
