name: memory-limit-is-read-once
proves: a member follows the memory limit of its cgroup
file: node/src/lifecycle/memory_limit.rs
find: "memory::update_limit(limit);"
replace: "memory::update_limit(memory::limit());"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "resize::member_reports"]
fails_with: 'reports a stale limit'
---
name: row-cache-ignores-a-resize
proves: a member's row cache does not outgrow a lowered memory limit
file: node/state/src/storage/maintenance.rs
find: "engine.row_cache.resize(MemoryBudget::current().row_cache);"
replace: "engine.row_cache.resize(MemoryBudget::for_limit(2 << 30).row_cache);"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "resize::caches_stay"]
fails_with: 'killed at its lowered limit'
---
name: block-cache-is-not-counted-after-a-resize
proves: the other caches leave space for a block cache that cannot shrink
file: node/state/src/resources/memory.rs
find: "limit.saturating_sub(reserved)"
replace: "limit.max(reserved)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "resources::memory::tests::resized"]
---
name: restart-keeps-its-field
proves: a chart can set restartedAt after kubectl kv restart
file: cli/src/operations/ownership.rs
find: 'spec.remove("f:maintenance")'
replace: 'spec.get("f:maintenance")'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_field_ownership.py, -k, earlier_failover]
