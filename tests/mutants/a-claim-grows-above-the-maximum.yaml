proves: autoGrow stops at its maximum
file: operator/src/cluster/plan/volumes/growth.rs
find: |2-
  larger.min(policy
replace: |2-
  larger.max(policy
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, full_volume_grows_all_volumes_once_up_to_the_maximum]
