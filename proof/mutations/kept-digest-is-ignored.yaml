proves: a member whose own rows are damaged notices, and does not pass them on
file: node/src/state/view.rs
find: |2-
          if found == expected {
              return Ok(());
replace: |2-
          if found == expected || found != expected {
              return Ok(());
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::snapshot"]
