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
---
name: a-stored-quota-is-refused
proves: a quota above the maximum that an earlier release stored can still be restored, moved and kept
file: lib/policy/src/limits.rs
find: "&& !is_stored_quota {"
replace: "&& (!is_stored_quota || value > 0) {"
check: [cargo, test, --locked, -p, kvfleet-policy, --lib, --, only_a_stored_quota]
---
name: one-large-collection-fills-the-quota
proves: the plugin reports no full quota for one large collection that can still grow
file: lib/policy/src/pressure.rs
find: ".min(limits.max_value_size);"
replace: ";"
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, also_for_one_large_collection]
