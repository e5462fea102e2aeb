proves: a change is refused if the configuration that admitted it has been replaced
file: node/src/state/accounts/commands.rs
find: "*revision != configured"
replace: "*revision > configured"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::tokens::actor_revoked"]
