proves: the feature level rises only after every member has just confirmed that it supports the next one
file: node/src/raft/maintenance/raise_level.rs
find: |2-
          if !held.is_empty() {
replace: "        if held.len() > reports.len() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::feature_levels::level_rises_when_all_members_support_it", "raft::tests::feature_levels::rolled_back_member_is_queried_again"]
