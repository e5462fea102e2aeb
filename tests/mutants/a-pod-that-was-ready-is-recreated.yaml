proves: a pod that has been ready is not recreated, even if the spec has changed
file: operator/src/cluster/plan/recreate.rs
find: |2-
          outdated && pod.never_ready && !pod.deleting && is_idle()
replace: |2-
          outdated && !pod.deleting && is_idle()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::recreate::tests"]
