proves: no revision of the source is used again after a restore
file: node/src/state/transfers/commit.rs
find: .max(newest_revision + REVISION_GAP);
replace: .max(newest_revision.min(REVISION_GAP));
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::transfers"]
