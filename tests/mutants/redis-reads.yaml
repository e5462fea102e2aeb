name: a-redis-read-skips-its-barrier
proves: a deposed leader serves no stale read
file: node/src/redis/executor/reads.rs
find: "app.plain_read_barrier(state.tenant, deadline).await?"
replace: "ReadPoint { view: app.latest_view(), now_ms: app.now_ms(), age: None }"
check: [dev/pytest, tests/redis, -k, without_a_quorum]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-pop-runs-as-a-read
proves: only read-only commands run beside the executor
file: node/src/redis/job.rs
find: "== Access::Read && self.uses_only_keys()"
replace: "!= Access::Write && self.uses_only_keys()"
check: [dev/pytest, tests/redis/concurrent/test_stable_leader.py, -k, kvnode-hashes]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-read-uses-an-outdated-collection
proves: a decoded collection serves only its own revision
file: node/src/redis/executor/overlay.rs
find: "Some(cached.version) == version"
replace: "Some(cached.version) <= version"
check: [dev/pytest, tests/redis/test_reads.py, -k, rest_write]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-read-drops-its-events
proves: a read that causes a notification goes through the executor
file: node/src/redis/executor/reads.rs
find: "!run.has_events()"
replace: "true"
check: [dev/pytest, tests/redis/test_reads.py, -k, miss]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: reads-wait-for-the-executor
proves: a read does not wait for the writes of other connections
file: node/src/redis/connection/session/submit.rs
find: "job.units.iter().all(Unit::is_read)"
replace: "false"
check: [dev/pytest, tests/moves/test_routing.py, -k, held_write]
prepare: [[make, build]]
fails_with: "-TRYAGAIN"
