name: a-long-write-ignores-the-quota
proves: the comparison with short writes notices a different refusal
file: node/state/src/state/long_write/quota.rs
find: "usage.bytes += written.charge;\n"
replace: "usage.bytes += written.charge;\n            usage = QuotaUsage { bytes: 0, keys: 0, ..usage };\n"
check: [dev/pytest, tests/redis/long_writes/test_comparison.py, -k, quotas]
prepare: [[dev/cargo, build, --bin, kvnode]]
environment: {KVFLEET_SIZE: quick, KVFLEET_SCALE: "5"}
---
name: a-long-write-sweeps-nothing
proves: flushed and expired records leave their quota to a long write
file: node/core/src/app/collections/long_write/quota.rs
find: "while swept == SweepResult::Progress && may_lack_quota() {"
replace: "while may_lack_quota() && false {"
check: [dev/pytest, tests/redis/long_writes/test_quotas.py, -k, quota_to_a_write]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-cache-stays-above-its-quota
proves: a cache is within its quota when a long write is acknowledged
file: node/core/src/app/collections/long_write/quota.rs
find: "while must_shrink() && write.may_grow() {"
replace: "while must_shrink() && false {"
check: [dev/pytest, tests/redis/long_writes/test_quotas.py, -k, cache_is_within]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-conflicting-write-takes-no-lock
proves: a long write succeeds although a key keeps changing
file: node/src/redis/executor/task/commit.rs
find: "let needs_lock = may_lock && ("
replace: "let needs_lock = false && may_lock && ("
check: [dev/pytest, tests/redis/long_writes/test_conflicts.py, -k, rest_changes]
fails_with: TRYAGAIN the command timed out waiting
prepare: [[dev/cargo, build, --bin, kvnode]]
