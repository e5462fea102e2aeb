proves: a member detects that its own rows are damaged, and does not send them to others
file: node/src/state/digest.rs
find: |2-
          if found == self {
              return Ok(());
replace: |2-
          if found == self || found != self {
              return Ok(());
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::snapshot"]
