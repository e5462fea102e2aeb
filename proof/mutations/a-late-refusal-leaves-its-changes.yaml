proves: what an operation has changed before it is refused is taken back
file: node/src/state/write.rs
find: "        Err(_) => batch.roll_back(savepoint),"
replace: "        Err(_) => batch.release(savepoint),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::multi_op", "state::tests::model"]
