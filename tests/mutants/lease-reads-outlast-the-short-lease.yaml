proves: a leader stops its lease reads well before an early election can replace it
file: node/src/raft/read/linearizable.rs
find: "core.settings.read_lease()"
replace: "core.settings.read_lease() * 4"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::early_elections::live_leader"]
