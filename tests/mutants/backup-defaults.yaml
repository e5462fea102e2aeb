name: an-agent-forgets-the-retention
proves: an omitted --retention means the recorded one
file: backup/src/agent/settings.rs
find: "options.retention.or(recorded.retention(writer)).or(default)"
replace: "options.retention.or(default).or(Some(DEFAULT_RETENTION))"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, back_up_without_flags]
---
name: prune-shortens-another-backup
proves: --retention with --writer leaves the other backups alone
file: backup/src/cli/prune.rs
find: "|selected| selected == writer"
replace: "|selected| selected.len() <= writer.len()"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, add_short_backup]
---
name: an-agent-prunes-another-backup
proves: an agent applies its retention only to its own backup
file: backup/src/agent/supervisor.rs
find: ".filter(|_| writer == own)"
replace: ".filter(|_| !own.is_empty())"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, omitted_flag_deletes]
---
name: a-new-writer-stores-readable-records
proves: a new writer needs --recipient in an encrypted repository
file: backup/src/agent/settings.rs
find: "has_encrypted_backup(repository).await?\n"
replace: "has_encrypted_backup(repository).await? && options.full\n"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_omitted_flags.py, -k, lost_cluster]
---
name: an-agent-forgets-a-shard
proves: an omitted --shards means the recorded number
file: backup/src/agent/settings.rs
find: "Ok(shards.unwrap_or_default())"
replace: "Ok(shards.unwrap_or_default().min(1))"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_backups.py, -k, omitted_shards]
fails_with: the problem
---
name: a-moved-tenant-leaves-the-status
proves: a tenant on an unknown shard counts in the status
file: backup/src/agent/moves.rs
find: "if !locations.is_served(name) {"
replace: "if locations.is_served(name) {"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_backups.py, -k, unknown_shard]
fails_with: the problem
---
name: a-missed-tenant-is-created-empty
proves: --tenants creates no tenant after a forced promotion has missed one
file: backup/src/restore/standby/guard.rs
find: "state.mode == Mode::Force && ("
replace: "state.mode == Mode::Promote && ("
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_missing_tenants.py]
---
name: promote-trusts-a-slow-clock
proves: a slow clock does not make late points fresh
file: backup/src/restore/standby/freshness.rs
find: "self.since_ms + self.lead_ms"
replace: "self.since_ms"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, arrive_late]
---
name: a-forced-promotion-completes-without-data
proves: a Tenant without data keeps waiting after a forced promotion
file: operator/src/restore/status.rs
find: "Some(StandbyMode::Force) && !without_data.is_empty()"
replace: "Some(StandbyMode::Force) && without_data.len() > 1"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, forced_promotion_stalls]
