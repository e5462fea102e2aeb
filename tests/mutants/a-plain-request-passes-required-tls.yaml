proves: a plain request is rejected while TLS is required
file: node/src/http/server/plain.rs
find: 'head.extensions.get::<LacksTls>().is_some()'
replace: 'head.extensions.get::<LacksTls>().is_some() && head.method == "PUT"'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::required_tls_rejects"]
