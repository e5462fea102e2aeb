proves: a credential plugin never consumes the data on stdin
file: cli/src/connect/transport/exec.rs
find: "Stdio::null()"
replace: "Stdio::inherit()"
prepare: [[make, programs]]
check: [cli/tests/run, api/test_kubeconfig.py, -k, gets_stdin]
