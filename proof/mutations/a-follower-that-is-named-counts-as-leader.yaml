proves: no pod goes on the word of a member that does not call itself leader, whoever names it
file: operator/src/cluster/observe/members.rs
find: |2-
              .find(|member| member.pod == leader.name && member.report.is_none())?;
replace: |2-
              .find(|member| member.pod == leader.name)?;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::scales_up_immediately_and_down_after_members_leave"]
