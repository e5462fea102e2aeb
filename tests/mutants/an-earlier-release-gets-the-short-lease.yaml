proves: a leader of an earlier release keeps the full lease that its reads rely on
file: node/src/raft/leadership/early_election.rs
find: "const SHORT_LEASE_LEVEL: Level = Level::BACKUP;"
replace: "const SHORT_LEASE_LEVEL: Level = Level::FIRST;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::early_elections::leader_of_an_earlier_release"]
