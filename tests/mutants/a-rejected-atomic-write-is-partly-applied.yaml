proves: an atomic write changes nothing when one of its operations is rejected
file: node/src/state/write.rs
find: "    Ok(match with_savepoint(batch, apply_all)? {"
replace: "    Ok(match split_refusal(apply_all(batch))? {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::multi_op", "state::tests::model"]
