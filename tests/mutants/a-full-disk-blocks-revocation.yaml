proves: a credential can be revoked while the disks are full
file: node/src/raft/leadership/leader_health.rs
find: AccountChange::CreateToken(_) | AccountChange::CreateUser(_)
replace: AccountChange::CreateToken(_) | AccountChange::CreateUser(_) | AccountChange::DeleteAllTokens
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::accounts::full_disks"]
