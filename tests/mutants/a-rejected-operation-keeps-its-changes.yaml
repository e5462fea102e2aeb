proves: the changes of an operation are rolled back when it is rejected
file: node/src/state/write.rs
find: "        Err(_) => batch.roll_back(savepoint),"
replace: "        Err(_) => batch.release(savepoint),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::multi_op", "state::tests::model"]
