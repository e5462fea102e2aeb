proves: an object that changed and has not been reconciled since is reported
file: operator/src/runtime/watchdog.rs
find: "        let since = [self.running, self.due, self.changed].into_iter().flatten().min()?;"
replace: |2-
          let since = [self.running, self.due].into_iter().flatten().min()?;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::watchdog::tests::"]
