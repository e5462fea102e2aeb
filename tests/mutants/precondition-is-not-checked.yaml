proves: a write whose condition does not hold writes nothing
file: node/src/state/operation/checks.rs
find: |2-
      if holds {
          Ok(())
      } else {
          Err(Refusal::PreconditionFailed { current })
      }
replace: |2-
      let _ = (holds, Refusal::PreconditionFailed { current });
      Ok(())
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::put"]
