proves: no pod is removed on the report of a member that others name as leader but that does not report itself as leader
file: operator/src/cluster/observe/members.rs
find: |2-
              .find(|member| member.pod == leader.name && member.report.is_none())?;
replace: |2-
              .find(|member| member.pod == leader.name)?;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::scales_up_immediately_and_down_after_members_leave"]
