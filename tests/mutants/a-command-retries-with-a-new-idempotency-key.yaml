proves: a command whose response is lost changes a record only once
file: cli/src/records/update/request.rs
find: 'format!("\"{id}\"")'
replace: "random_id()?"
prepare: [[make, programs]]
check: [cli/tests/run, local/test_updates.py, -k, lost_response]
