proves: a write to the API server stays unknown if only its retry was not sent
file: cli/src/connect/transport.rs
find: "response.status().is_server_error()"
replace: "false"
prepare: [[make, programs]]
check: [cli/tests/run, api/test_kubeconfig.py, -k, outcome_is_unknown]
