proves: members that could not be queried are not reported as lost
file: operator/src/cluster/status/conditions.rs
find: |2-
              _ if !self.unreachable.is_empty() && self.ready_voters + self.unreachable.len() >= quorum => {
replace: |2-
              _ if self.ready_voters > quorum => {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::status::tests::unreachable_members_are_unknown_and_keep_their_status"]
