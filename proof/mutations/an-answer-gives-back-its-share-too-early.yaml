proves: the memory of a large answer counts until the answer has gone to the socket
file: node/src/http/response/body.rs
find: "Some(share) => Body::from(with_share(bytes, &Arc::new(share))),"
replace: "Some(_) => Body::from(bytes),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::isolation"]
