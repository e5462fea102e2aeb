proves: no restart destroys the only copy on a deleted claim
file: operator/src/cluster/observe/volumes.rs
find: |2-
  && volume.in_use &&
replace: |2-
  && !volume.in_use &&
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_copy_is_not_restarted_but_can_scale_out]
