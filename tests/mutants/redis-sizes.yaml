name: explicit-value-size-counts-as-raised
proves: an explicit maxValueSize of 8Mi keeps scans in one reply up to that size
file: node/core/src/standalone/tenants.rs
find: "if !policies.sets_value_size() {"
replace: "if !policies.sets_value_size() || true {"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_paging.py, -k, explicit_value_size]
