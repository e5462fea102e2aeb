name: a-redis-sync-ignores-a-restore
proves: a new replication id needs another comparison
file: cli/src/migrate/verdict.rs
find: "before.identity != after.identity"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, 'migrate::verdict']
---
name: a-redis-sync-trusts-a-restarted-target
proves: a lost connection needs another comparison
file: cli/src/migrate/verdict.rs
find: "before.outages != after.outages"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, 'migrate::verdict']
---
name: a-redis-comparison-ignores-writers
proves: a write during a pass needs another comparison
file: cli/src/migrate/verdict.rs
find: "new.writes > old.writes"
replace: "false"
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, forgotten_writer]
prepare: [[make, build]]
---
name: a-redis-sync-trusts-unknown-commands
proves: a command of a module may write without a notification
file: cli/src/migrate/observation.rs
find: "!is_among(HARMLESS)"
replace: "false"
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, without_a_notification]
prepare: [[make, build]]
---
name: a-redis-sync-trusts-an-empty-keyspace
proves: databases are probed if INFO lists none
file: cli/src/migrate/endpoint.rs
find: "databases.is_empty() &&"
replace: "false &&"
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, without_info]
prepare: [[make, build]]
---
name: a-redis-sync-follows-a-replica
proves: a demoted source ends the sync
file: cli/src/migrate/endpoint.rs
find: "self.check_role(&info)?;"
replace: ""
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, demoted]
prepare: [[make, build]]
---
name: a-redis-sync-undoes-a-write-to-the-target
proves: another client's write to the target stops the sync, also if the source has other databases
file: cli/src/migrate/pair.rs
find: "!self.scope.is_target_shared"
replace: "!self.scope.is_source_shared"
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, changed_value_in_the_target]
prepare: [[make, build]]
---
name: a-redis-sync-ignores-a-lost-replica
proves: a sync does not succeed while the source may be failing over
file: cli/src/migrate/verdict.rs
find: "after[0].replicas < before[0].replicas"
replace: "after[0].replicas + 1 < before[0].replicas"
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, promoted_replica]
prepare: [[make, build]]
