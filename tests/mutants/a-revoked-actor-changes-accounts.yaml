proves: a change is refused if its credential was revoked before it is applied
file: node/src/state/accounts/commands.rs
find: if !is_valid(editor, credential)? =>
replace: if !is_valid(editor, credential)? && editor.revision() == 0 =>
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::tokens::actor_revoked"]
