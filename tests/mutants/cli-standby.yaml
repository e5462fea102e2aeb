name: an-old-standby-report-is-shown-as-current
proves: kubectl kv does not call a standby current while the operator is down
file: cli/src/fleet/summary/standby.rs
find: 'report.is_stale(now)'
replace: 'report.reported_at.is_none()'
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::summary::standby"]
---
name: an-old-recovery-point-is-shown-as-current
proves: kubectl kv does not call a standby current above two minutes of lag
file: cli/src/fleet/summary/standby.rs
find: 'Some(lag) if lag > MAX_LAG'
replace: 'Some(lag) if lag > MAX_LAG * 2'
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::summary::standby"]
---
name: promote-forces-without-the-flag
proves: kubectl kv promote loses writes only with --force
file: cli/src/operations/promote.rs
find: 'present.max(if args.force'
replace: 'present.max(if args.force || args.no_wait'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_standby_promote.py, -k, planned_promotion]
---
name: promote-ignores-the-answer
proves: kubectl kv promote changes nothing without confirmation
file: cli/src/operations/promote.rs
find: '{manner}", label(&cluster)))?;'
replace: '{manner}", label(&cluster))).ok();'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_standby_promote.py, -k, unconfirmed_request]
---
name: promote-patches-a-replaced-standby
proves: a confirmation applies only to the KvRestore that was shown
file: cli/src/operations/promote.rs
find: '{"uid": shown.uid()}'
replace: '{"name": name}'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_standby_promote.py, -k, answer_applies]
---
name: promote-reports-an-earlier-cluster
proves: the completed KvRestore of a deleted cluster is not reported as a promotion of the new one
file: cli/src/operations/promote.rs
find: '!restore.has_started_in(cluster)'
replace: 'restore.status.is_none()'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_standby_promote.py, -k, forced_promotion]
---
name: restore-command-accepts-a-standby
proves: kubectl kv restore queues no restore that would replace the records after a promotion
file: cli/src/operations/restore.rs
find: '&& !restore.is_completed()'
replace: '&& restore.is_completed()'
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_standby_promote.py, -k, unconfirmed_request]
