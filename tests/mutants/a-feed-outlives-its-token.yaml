proves: a stream ends when its token expires or its key is removed
file: node/src/app/admission.rs
find: "principal.credential().check_current().map_err(failure::unauthenticated)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::feed_ends"]
