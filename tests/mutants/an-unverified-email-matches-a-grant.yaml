proves: an unverified email matches no grant
file: node/src/auth/external.rs
find: '*name != "email" || is_email_verified'
replace: '*name != "mail" || is_email_verified'
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, test_claims_select_grants]
