proves: a pod that was ready once is left alone, whatever the spec says by now
file: operator/src/cluster/plan/recreate.rs
find: |2-
          outdated && pod.never_ready && !pod.deleting && is_idle()
replace: |2-
          outdated && !pod.deleting && is_idle()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::recreate::tests"]
