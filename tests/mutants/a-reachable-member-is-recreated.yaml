proves: a pod whose member is in the group, or is forming it, is not recreated
file: operator/src/cluster/plan/recreate.rs
find: |2-
          (Some(report), _) => report.state == MemberState::Blank && formation != Formation::Intended,
replace: |2-
          (Some(report), _) => report.state != MemberState::Draining,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::recreate::tests"]
