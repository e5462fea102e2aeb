proves: autoGrow stops at its maximum
file: operator/src/cluster/plan/volumes/growth.rs
find: |2-
  larger.min(policy
replace: |2-
  larger.max(policy
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, all_volumes_follow]
