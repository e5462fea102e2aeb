proves: a linearizable get reports an expiry only after the log has recorded it
file: node/src/app/read.rs
find: ".is_some() && options.consistency == Consistency::Linearizable {"
replace: ".is_some() && options.consistency == Consistency::Leader {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::expiry"]
