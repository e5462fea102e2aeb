proves: the changes of a deleted tenant are erased from the history files
file: node/src/changefeed/compactor.rs
find: "!is_dropped && !self.deleted.contains(&header.tenant)"
replace: "!is_dropped"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::deleted_tenant_is_erased_from_disk"]
