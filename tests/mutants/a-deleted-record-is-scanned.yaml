proves: a record that a range delete hides is in no page and no count
file: node/src/state/view/scan.rs
find: "!deletes.iter().any(|delete| delete.hides(key, header.revision))"
replace: "!deletes.iter().any(|delete| delete.hides(key, u64::MAX) && header.revision == 0)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::ranges"]
