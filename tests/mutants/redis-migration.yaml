name: a-redis-comparison-ignores-values
proves: a different value is a difference
file: cli/src/migrate/value.rs
find: 'if !has_same_value {'
replace: 'if !has_same_value && self.now_ms < 0 {'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_sync.py, -k, each_difference]
---
name: a-redis-comparison-ignores-expiries
proves: an expiry that differs by a millisecond is a difference
file: cli/src/migrate/value.rs
find: '<= self.expiry_tolerance_ms'
replace: '<= 1 + self.expiry_tolerance_ms'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_sync.py, -k, each_difference]
---
name: a-redis-comparison-ignores-extra-keys
proves: a key that only the target has is a difference
file: cli/src/migrate/pass.rs
find: '[Side::Target, Side::Source]'
replace: '[Side::Source]'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_sync.py, -k, each_difference]
---
name: a-redis-comparison-succeeds-on-a-closed-pipe
proves: only equal servers give exit code 0
file: cli/src/migrate/report.rs
find: 'written.map_err(Error::other)'
replace: 'written.map_err(Error::from)'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_sync.py, -k, closed_pipe]
---
name: a-redis-sync-misses-acknowledgements
proves: changes to a group are copied although they send no notification
file: cli/src/migrate/pair.rs
find: 'if !stream.groups.is_empty()'
replace: 'if stream.groups.is_empty()'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_sync.py, -k, last_changes]
---
name: a-redis-sync-accepts-partial-notifications
proves: the source must report all classes of changes
file: cli/src/migrate/changes.rs
find: 'letters.chars().all('
replace: 'letters.chars().any('
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/test_sync.py, -k, incomplete_notifications]
---
name: a-redis-sync-ignores-a-running-writer
proves: a sync succeeds only after the writers have paused
file: cli/src/migrate/changes.rs
find: 'event != "expired"'
replace: 'event == "expired"'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/migration/test_conditions.py, -k, running_writer]
---
name: a-redis-sync-misses-a-flushed-target
proves: a sync does not succeed after the target was flushed
file: cli/src/migrate/follow.rs
find: 'if has_same_sample {'
replace: 'if has_same_sample || streams.is_empty() {'
prepare: [[make, programs]]
check: [dev/pytest, tests/redis/migration/test_conditions.py, -k, flush_is_noticed]
