proves: a follower waits for the short lease before it votes, because a leader without connections may still serve reads
file: node/src/raft/leadership/early_election.rs
find: "if leader.lost_at.elapsed() < core.settings.short_lease() {"
replace: "if leader.lost_at.elapsed() < core.settings.short_lease() / 100 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::early_elections::follower_votes_only"]
