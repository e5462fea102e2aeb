proves: the API server refuses unknown fields in a grant
file: crds/generated/tenants.yaml
find: 'size(dyn(self)) == (has(self.scopes)'
replace: 'size(dyn(self)) >= (has(self.scopes)'
prepare: [[make, programs]]
check: [cli/tests/run, ../../tests/faults/tests, -k, test_mistake_that_would_widen]
