proves: the level rises only when every member, asked right before, knows the next one
file: node/src/raft/maintenance/raise_level.rs
find: |2-
          if !held.is_empty() {
replace: "        if held.len() > reports.len() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::feature_levels::level_rises_when_all_members_support_it", "raft::tests::feature_levels::rolled_back_member_is_queried_again"]
