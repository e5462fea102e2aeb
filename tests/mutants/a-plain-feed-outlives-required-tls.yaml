proves: an open plain feed sends nothing once TLS is required
file: node/src/http/server/plain.rs
find: 'self.tls.mode() > TlsMode::Optional'
replace: 'self.tls.mode() > TlsMode::Required'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "tls::required_tls_rejects"]
