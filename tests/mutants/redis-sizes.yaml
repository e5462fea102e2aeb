name: explicit-value-size-counts-as-raised
proves: an explicit maxValueSize of 8Mi keeps collections flat up to that size
file: node/core/src/standalone/tenants.rs
find: "Some(_) => TenantOptions::default(),"
replace: "Some(_) => TenantOptions::for_default_value_size(defaults),"
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_early_paging.py, -k, explicit_8_mib]
