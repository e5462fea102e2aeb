proves: a member that is applying a large batch is not reported as having a hung disk
file: node/src/raft/engine/state_machine/progress.rs
find: |2-
              *observed = None;
              return None;
          };
          let same_call = observed.filter(|(number, _)| *number == call.id);
replace: |2-
              return None;
          };
          let same_call = *observed;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::engine::state_machine::tests"]
