proves: a client without a member's certificate is never treated as a member
file: node/src/http/server/tls.rs
find: '(self.clients.http1(), Peer::Http1Client)'
replace: '(self.clients.http1(), if wants_http2 { Peer::Http1Client } else { Peer::Member })'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::only_a_member_certificate"]
