proves: a page of keys reads no large value
file: node/src/state/view/scan.rs
find: "(header.is_separate() || header.long_list().is_some()) && page.needs_values()"
replace: "(header.is_separate() || header.long_list().is_some())"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::bounds"]
