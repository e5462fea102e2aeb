proves: a token counts only while its row holds its hash
file: node/src/state/view/accounts.rs
find: token.hash == *hash
replace: token.hash == *hash || token.id == *id
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::tokens"]
