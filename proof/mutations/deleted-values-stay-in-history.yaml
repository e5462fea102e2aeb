proves: the changes of a deleted tenant leave the files
file: node/src/changefeed/tidy.rs
find: "!has_gone && !self.deleted.contains(&head.tenant)"
replace: "!has_gone"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::a_deleted_tenant"]
