proves: errors of password routes quote nothing
file: node/src/protocol/json.rs
find: 'if !error.is_data() ||'
replace: 'if error.is_data() ||'
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, test_errors_of_password_routes]
