name: a-redis-comparison-ignores-values
proves: a different value is a difference
file: cli/src/migrate/value.rs
find: 'if !has_same_value {'
replace: 'if !has_same_value && self.now_ms < 0 {'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_sync.py, -k, each_difference]
---
name: a-redis-comparison-ignores-expiries
proves: an expiry that differs by a millisecond is a difference
file: cli/src/migrate/value.rs
find: '<= self.expiry_tolerance_ms'
replace: '<= 1 + self.expiry_tolerance_ms'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_sync.py, -k, each_difference]
---
name: a-redis-comparison-ignores-extra-keys
proves: a key that only the target has is a difference
file: cli/src/migrate/pass.rs
find: 'visit_extra(pair, usize::MAX,'
replace: 'visit_extra(pair, 0,'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_sync.py, -k, each_difference]
---
name: a-redis-comparison-succeeds-on-a-closed-pipe
proves: only equal servers give exit code 0
file: cli/src/migrate/report.rs
find: 'written.map_err(Error::other)'
replace: 'written.map_err(Error::from)'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_sync.py, -k, closed_pipe]
---
name: a-redis-sync-misses-acknowledgements
proves: changes to a group are copied although they send no notification
file: cli/src/migrate/pair.rs
find: 'if !stream.groups.is_empty()'
replace: 'if stream.groups.is_empty()'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_sync.py, -k, last_changes]
---
name: a-redis-sync-accepts-partial-notifications
proves: the source must report all classes of changes
file: cli/src/migrate/changes.rs
find: 'letters.chars().all('
replace: 'letters.chars().any('
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_sync.py, -k, incomplete_notifications]
---
name: a-redis-sync-ignores-a-running-writer
proves: a sync succeeds only after the writers have paused
file: cli/src/migrate/changes.rs
find: 'event != "expired"'
replace: 'event == "expired"'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_conditions.py, -k, running_writer]
---
name: a-redis-sync-misses-a-flushed-target
proves: a sync does not succeed after the target was flushed
file: cli/src/migrate/verdict.rs
find: "new.replacing != old.replacing"
replace: "false"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_conditions.py, -k, flush_is_noticed]
---
name: a-redis-sync-trusts-assumed-notifications
proves: a hidden setting needs a full pass in the pause
file: cli/src/migrate/changes.rs
find: "=> Ok(self)"
replace: "=> Ok(Notifications::Checked)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_mistakes.py, -k, one_event]
---
name: a-redis-sync-misses-a-reconfiguration
proves: a setting that is lowered and restored is noticed
file: cli/src/migrate/observation.rs
find: "\"config|set\""
replace: "\"config|help\""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_mistakes.py, -k, briefly_lowered]
---
name: a-redis-sync-undoes-an-early-switch
proves: a key that another client wrote to the target stops the sync
file: cli/src/migrate/follow.rs
find: '== Difference::Extra'
replace: '== Difference::Missing'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_mistakes.py, -k, early_switch]
---
name: a-redis-sync-omits-databases
proves: only the URL of the source can exclude its databases
file: cli/src/migrate.rs
find: "database != 0 && source"
replace: "database < 0 && source"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_mistakes.py, -k, not_omitted]
---
name: a-redis-sync-accepts-an-empty-source
proves: an empty source does not erase the target
file: cli/src/migrate.rs
find: '!pass::has_keys(pair, Side::Source)'
replace: '!pass::has_keys(pair, Side::Target)'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_mistakes.py, -k, empty_source]
---
name: a-redis-sync-accepts-the-same-tenant
proves: two tokens of one tenant are the same server
file: cli/src/migrate/endpoint.rs
find: 'clients.contains(&name)'
replace: 'clients == name'
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_mistakes.py, -k, same_tenant]
