proves: the member's server name on the data port requires a member's certificate
file: node/src/http/server/tls.rs
find: '?.peer_port()'
replace: '?.admin_port()'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::only_a_member_certificate"]
