proves: a server certificate in the CA bundle is valid only for its own names
file: cli/src/connect/transport/tls.rs
find: "verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;"
replace: "let _ = verify_server_name(&ParsedCertificate::try_from(leaf)?, name);"
prepare: [[make, programs]]
check: [cli/tests/run, api/test_kubeconfig.py, -k, leaf]
