proves: a patch is computed again if the record changed after it was read
file: node/src/app/operations.rs
find: |2-
                condition: Condition::Revision(current),
replace: |2-
                condition: Condition::None,
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::updates"]
