proves: an abandoned scan stops at the next row
file: node/src/state/view/scan.rs
find: "if !is_needed() {"
replace: "if !is_needed() && last.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::scan"]
