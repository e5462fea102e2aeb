proves: a patch is made anew when the record was changed after it was read
file: node/src/app/operations.rs
find: |2-
                condition: Condition::Revision(current),
replace: |2-
                condition: Condition::None,
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::updates"]
