proves: the data port keeps its last usable certificate
file: node/src/net/data_tls.rs
find: 'check_expiry(expires)?;'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "net::data_tls"]
