proves: an increment has every key that changed
file: node/src/admin/copy/increment.rs
find: 'for key in keys.keys() {'
replace: 'for key in keys.keys().filter(|key| key.as_ref() != "a/2") {'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "admin::copy::tests::model::every_point_equals_the_state_in_histories_0"]
