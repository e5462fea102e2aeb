proves: the elements of a deleted list are removed
file: node/src/state/batch/elements.rs
find: "      self.tables.deleted_lists_ms.get_or_insert(clock_ms);"
replace: |2-
        let _ = clock_ms;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::elements"]
