name: a-status-ignores-unready-pods
proves: kubectl kv does not call a cluster healthy whose pods are not ready
file: cli/src/fleet/summary/observed.rs
find: "(Some(false), _) => Observation::NotReady,"
replace: "(Some(false), _) => Observation::Hidden,"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_outdated_status.py, -k, follows_the_pods]
---
name: a-missing-permission-is-an-outage
proves: a member that the caller may not reach does not count as lost
file: cli/src/fleet/summary/observed.rs
find: ".filter(|response| !response.is_denied)"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_outdated_status.py, -k, one_pod]
fails_with: the health
---
name: a-failover-trusts-an-outdated-primary
proves: kubectl kv failover does not confirm a primary that the members contradict
file: cli/src/operations/failover/request.rs
find: "Some(cause) if !observed.shards.iter().any(is_confirmed)"
replace: "Some(cause) if observed.shards.iter().any(is_confirmed)"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/api/test_outdated_status.py, -k, new_primary]
---
name: an-import-overwrites-without-consent
proves: an import that cannot see existing keys in advance does not replace them
file: cli/src/import.rs
find: "let mut may_overwrite = args.confirmation.is_given();"
replace: "let mut may_overwrite = args.confirmation.is_given() || args.on_conflict.is_none();"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_import_defaults.py, -k, consent]
---
name: a-dry-run-of-a-pipe-assumes-consent
proves: a dry run fails at the existing keys at which the import of a pipe stops
file: cli/src/import.rs
find: "let may_replace = may_overwrite || import.source.is_repeatable();"
replace: "let may_replace = may_overwrite || args.dry_run || import.source.is_repeatable();"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_import_defaults.py, -k, predicts]
---
name: an-import-with-refused-records-succeeds
proves: an import that leaves out invalid records exits with 8
file: cli/src/import/report.rs
find: "result.is_ok() && self.summary.refused > 0"
replace: "result.is_ok() && self.summary.refused > 1"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_import_defaults.py, -k, incomplete]
---
name: a-console-link-is-in-a-command-line
proves: the browser gets a private file instead of the sign-in link
file: cli/src/console/browser.rs
find: "let path = file.path().to_owned();"
replace: "let path = file.path().join(link);"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_console_server.py, -k, private_file]
---
name: a-sync-of-a-full-source-skips-the-last-changes
proves: a sync without notifications copies the changes from before the pause
file: cli/src/migrate/follow.rs
find: |-
  pass::copy(pair, report, |_| Ok(()))?;
      pass::compare(pair, report)
replace: report.equal(pair.databases)
prepare: [[make, build]]
check: [dev/pytest, tests/redis/migration/test_evidence.py, -k, full_source_is_followed]
