proves: a write that was certainly rejected exits with 6, not 7
file: cli/src/connect/retry.rs
find: "start.elapsed() * 2 >"
replace: "start.elapsed() / 100 >"
prepare: [[make, programs]]
check: [cli/tests/run, local/test_request_outcomes.py, -k, keeps_its_outcome]
