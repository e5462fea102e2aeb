proves: the memory of a large response is counted until the response is written to the socket
file: node/src/http/response/body.rs
find: "Some(share) => Body::from(with_share(bytes, &Arc::new(share))),"
replace: "Some(_) => Body::from(bytes),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::isolation"]
