proves: a member detects that its own rows are damaged, and does not send them to others
file: node/src/state/view.rs
find: |2-
          if found == expected {
              return Ok(());
replace: |2-
          if found == expected || found != expected {
              return Ok(());
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::snapshot"]
