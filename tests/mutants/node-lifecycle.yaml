name: a-member-is-ready-before-the-level
proves: a new cluster is not ready before its feature level supports every request
file: node/core/src/telemetry/health.rs
find: "provisioned: AtomicBool::new(false)"
replace: "provisioned: AtomicBool::new(true)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "telemetry::health::tests"]
---
name: a-rebuild-leaves-the-old-group-running
proves: members of the old group are quarantined by the fence
file: node/src/lifecycle/rebuild.rs
find: "(1..fence.term).contains(&vote.term)"
replace: 'vote.term > u64::MAX - fence.term'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, rebuild_from_survivor_fences_the_old_majority]
---
name: a-start-that-hangs-ignores-sigterm
proves: SIGTERM ends a start that hangs in a system call
file: node/src/lifecycle.rs
find: |2-
  matches!(state, State::Starting)
replace: |2-
  false
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "shutdown::sigterm_stops_startup_blocked_on_a_file"]
fails_with: 'did not exit'
---
name: caches-outgrow-the-memory-limit
proves: the sizes of a member's caches and buffers fit its memory limit
file: node/state/src/resources/memory.rs
find: "limit.saturating_sub(DEFAULT_LIMIT) / MIB"
replace: "limit / MIB"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "resources::memory::tests::sizes_fit"]
---
name: consensus-shares-threads-with-requests
proves: a heartbeat never waits for a thread that runs a tenant's request
file: node/core/src/runtime/machine.rs
find: "Some(raft) => raft.spawn(future),"
replace: Some(_) => tokio::spawn(future),
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::threads"]
---
name: damaged-old-data-is-quarantined
proves: a failed migration ends the process, so that no replacement moves the old data aside
file: node/src/lifecycle/error.rs
find: "LifecycleError::Superseded(_) |"
replace: "LifecycleError::Superseded(_) | LifecycleError::Migration(_) |"
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "migration::damaged_old_data"]
---
name: data-in-memory-is-not-counted
proves: a member's caches leave space for the data that it keeps in memory
file: node/src/lifecycle/memory_limit.rs
find: "=> total - size,"
replace: "=> total,"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "lifecycle::memory_limit"]
---
name: sockets-stay-open-while-the-disk-hangs
proves: the clients of a member that cannot exit do not wait for it
file: node/src/lifecycle/disk_monitor.rs
find: "    sockets::shut_down_all();\n"
replace: ""
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "gaps::a_leader_whose_disk_freezes"]
fails_with: the subscriber's connection is still open
minutes: 10
---
name: threads-ignore-the-memory-limit
proves: the threads of a large node cannot push a member beyond its memory limit
file: node/state/src/resources/threads.rs
find: limit.map_or(usize::MAX, allowed)
replace: limit.map_or(usize::MAX, |_| usize::MAX)
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "resize::memory_limit_bounds_the_threads"]
