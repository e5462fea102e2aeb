proves: SIGTERM ends a start that hangs in a system call
file: node/src/lifecycle.rs
find: |2-
  matches!(state, State::Starting)
replace: |2-
  false
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "shutdown::sigterm_stops_startup_blocked_on_a_file"]
