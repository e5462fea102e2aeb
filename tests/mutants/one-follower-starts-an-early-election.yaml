proves: one follower with a broken link does not depose a healthy leader
file: node/src/raft/leadership/early_election.rs
find: "count() > voters.len() / 2"
replace: "count() >= voters.len() / 2"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::early_elections::one_broken_link"]
