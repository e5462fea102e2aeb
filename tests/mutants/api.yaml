name: tenant-token-of-any-generation-overlaps
proves: only the previous generation is accepted during an overlap
file: api/src/tenant/config.rs
find: |2-
  Some(1) => self.previous
replace: |2-
  Some(_) => self.previous
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::plan::rotation::tests::members_accept_the_previous_token"]
---
name: a-shortened-export-is-imported
proves: an import fails when records of the export are missing
file: api/src/export.rs
find: "if count != records =>"
replace: "if count < records =>"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::imports::end_line"]
