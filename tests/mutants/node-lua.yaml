name: a-frame-nests-without-a-bound
proves: a child cannot overflow the member's stack
file: node/src/lua/frame.rs
find: 'if depth > MAX_DEPTH {'
replace: 'if depth > 2 * MAX_DEPTH {'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "lua::frame::tests::nesting"]
---
name: a-frame-decodes-without-a-bound
proves: a small frame cannot take much of the member's memory
file: node/src/lua/frame.rs
find: 'self.budget.charge(size_of::<Reply>())?;'
replace: 'self.budget.charge(0)?;'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "lua::frame::tests::decoded_size"]
---
name: a-frame-declares-any-length
proves: a child cannot make the member allocate more than a frame's limit
file: node/src/lua/frame.rs
find: "if length > max_bytes() {"
replace: "if length > 2 * max_bytes() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, 'lua::frame::tests::declared_length']
---
name: the-last-waiter-gets-a-child
proves: tenants get a child in order of arrival
file: node/src/lua/pool.rs
find: 'self.waiting.iter().find('
replace: 'self.waiting.iter().rfind('
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "lua::pool"]
---
name: a-child-serves-another-tenant
proves: a tenant gets only its own child
file: node/src/lua/pool.rs
find: '*owner == tenant'
replace: '*owner == tenant || true'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "share_no_child"]
---
name: idle-children-have-no-memory-limit
proves: the memory of idle children is bounded
file: node/src/lua/pool.rs
find: 'self.idle_bytes() > memory::max_idle_bytes()'
replace: 'self.idle_bytes() > 100 * memory::max_idle_bytes()'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, idle_children]
---
name: statements-run-out-of-order
proves: an error ends a script at its command, although the script did not wait
file: node/src/lua/sandbox.rs
find: 'for Statement { words, line } in queue {'
replace: 'for Statement { words, line } in queue.into_iter().rev() {'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, error_ends_the_script]
---
name: a-failed-script-keeps-running
proves: a child is reused only after its script has ended
file: node/src/lua/sandbox.rs
find: 'self.unwind(progress, &error).unwrap_or(false)'
replace: '(matches!(progress, Ok(Progress::Calling(_))) || self.unwind(progress, &error).unwrap_or(false))'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, error_ends_the_script]
---
name: a-child-runs-during-a-statement
proves: a child cannot pass its limits while the member runs a command
file: node/src/lua/sandbox.rs
find: '!queue.is_empty() && !is_waiting'
replace: '!queue.is_empty() && !is_waiting && false'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, stopped_while]
---
name: an-aborted-script-keeps-its-child
proves: an aborted script does not continue under a later command's credential
file: node/src/lua/pool.rs
find: 'Err(ScriptError::Compile(_))'
replace: 'Err(ScriptError::Compile(_) | ScriptError::Aborted)'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "after_an_aborted"]
---
name: a-script-has-no-cpu-limit
proves: an endless script is ended before the request timeout
file: node/src/lua/channel.rs
find: 'used >= CPU_LIMIT'
replace: 'used >= 100 * CPU_LIMIT'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "over_a_limit"]
---
name: a-script-has-a-larger-heap
proves: a script cannot use more than 16 MiB
file: node/src/lua/interpreter.rs
find: "limit(size::max_bytes())"
replace: "limit(4 * size::max_bytes())"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, memory]
---
name: a-script-may-be-bytecode
proves: bytecode, which Lua does not verify, is refused
file: node/src/lua/interpreter.rs
find: 'ChunkMode::Text'
replace: 'if source.starts_with(b"\x1b") { ChunkMode::Binary } else { ChunkMode::Text }'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "are_refused"]
rebuild: true
---
name: a-child-has-no-filter
proves: scripts run under a seccomp filter
file: node/src/lua/confinement.rs
find: 'seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?;'
replace: 'if BpfProgram::try_from(filter).is_ok() { return Ok(()); }'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "is_confined"]
---
name: a-child-outlives-its-member
proves: an endless script ends with the member
file: node/src/lua/confinement.rs
find: 'Some(Signal::KILL)'
replace: 'Some(Signal::CONT)'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "dies_with_the_member"]
---
name: a-script-writes-to-a-shared-table
proves: rawset and table.insert leave no state for a later script
file: node/src/lua/environment.lua
find: 'error(READ_ONLY, 0)'
replace: 'return'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "no_state"]
---
name: a-script-changes-the-string-metatable
proves: a script cannot replace the string methods of a later one
file: node/src/lua/environment.lua
find: 'getmetatable("").__metatable ='
replace: 'local _ ='
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "no_state"]
---
name: a-random-seed-outlives-its-script
proves: a script cannot choose the random numbers of a later one
file: node/src/lua/library/state.rs
rebuild: true
find: 'self.rng.set(None);'
replace: 'self.rng.set(self.rng.get());'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, "random_seed"]
