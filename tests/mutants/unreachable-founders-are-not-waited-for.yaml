proves: a formation is not abandoned while members that may hold data are unreachable
file: operator/src/cluster/plan.rs
find: |2-
      let undetermined = input.undetermined();
      if !undetermined.is_empty() {
          return Step::Wait(format!("{problem}: waiting for a response from {}"
replace: |2-
      let undetermined = input.undetermined();
      if undetermined.len() > input.slots.len() {
          return Step::Wait(format!("{problem}: waiting for a response from {}"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tests::"]
