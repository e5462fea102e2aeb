proves: a grant needs all of its claims
file: node/src/auth/external.rs
find: 'claims.iter().all(|one|'
replace: 'claims.iter().any(|one|'
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, test_grant_requires_all]
