proves: a commit gives a tenant only the rows that were staged for it
file: node/src/state/transfers/commit.rs
find: .filter(|staged| staged.name == name);
replace: .filter(|staged| staged.name.id == name.id);
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::transfers"]
