# The confined child cannot read a switch, so each mutant of its code needs its own build.
name: cjson-settings-outlive-their-script
proves: a script cannot change the JSON of a later one
file: node/src/lua/library/state.rs
rebuild: true
find: 'self.json.set(JsonSettings::default());'
replace: 'self.json.set(self.json.get());'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "lasts_for_one"]
---
name: setresp-outlives-its-script
proves: each script starts with RESP2 replies
file: node/src/lua/library/state.rs
rebuild: true
find: 'self.protocol.set(Protocol::Resp2);'
replace: 'self.protocol.set(self.protocol.get());'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "lasts_for_one"]
---
name: setfenv-outlives-its-run
proves: a cached script starts with the shared globals
file: node/src/lua/environment.lua
find: 'setfenv(script, globals._G)'
replace: 'getfenv(script)'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "lasts_for_one"]
---
name: getfenv-exposes-the-interpreter
proves: getfenv and setfenv reach only a script's own functions
file: node/src/lua/library/fenv.rs
rebuild: true
find: '*environment != lua.globals()'
replace: '*environment != lua.globals() || true'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "cannot_reach"]
---
name: loadstring-exposes-the-interpreter
proves: loaded code has the globals of a script
file: node/src/lua/environment.lua
find: 'return setfenv(chunk, globals._G)'
replace: 'return chunk'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "cannot_reach"]
---
name: loadstring-accepts-bytecode
proves: loadstring compiles only text
file: node/src/lua/environment.lua
find: 'loadstring(" " .. text, name)'
replace: 'loadstring(text, name)'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "cannot_reach"]
---
name: pairs-exposes-a-shared-table
proves: iteration returns the proxy, not the table behind it
file: node/src/lua/environment.lua
find: 'or next, target, nil'
replace: 'or next, contents_of[target] or target, nil'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "cannot_reach"]
---
name: a-script-registers-a-finalizer
proves: no code of a script runs during a later one
file: node/src/lua/environment.lua
find: 'if with_metatable then'
replace: 'if with_metatable then return newproxy(true) elseif false then'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "cannot_reach"]
---
name: cmsgpack-nests-deeper
proves: cmsgpack stays within the stack and the references of the child
file: node/src/lua/library/cmsgpack.rs
rebuild: true
find: 'depth > MAX_NESTING'
replace: 'depth > 2 * MAX_NESTING'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, "stops_at_its_limit"]
---
name: an-encoder-has-no-output-limit
proves: repeated references to one string cannot exhaust the memory of the child
file: node/src/lua/library/native.rs
rebuild: true
find: "> max_bytes()"
replace: "> 100 * max_bytes()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, output_is_bounded]
---
name: commands-extend-the-cpu-limit-forever
proves: an endless loop of commands is ended before the request timeout
file: node/src/lua/sandbox.rs
find: "(channel.commands + commands).min(CREDITED_COMMANDS + 10 * postponed_ms)"
replace: "channel.commands.saturating_add(100 * commands)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_lua.py, -k, endless_calls]
---
name: a-script-cannot-catch-a-statement
proves: commands wait for their replies once a script may catch their errors
file: node/src/lua/environment.lua
find: 'local wait_for_replies = native.wait_for_replies'
replace: 'local wait_for_replies = function() end'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_scripts.py, -k, can_be_caught]
