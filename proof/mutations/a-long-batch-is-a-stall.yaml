proves: a member that is busy with a batch of many calls does not pass for one whose disk hangs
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
