---
name: a-completed-restore-is-forgotten
proves: a completed restore changes nothing after its tenant and its shard are gone
file: backup/src/restore.rs
find: "if !options.is_new"
replace: "if options.is_new"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, outlives_its_tenant]
---
name: a-partial-restore-counts-as-completed
proves: only a restore without failures is recorded as completed
file: backup/src/restore.rs
find: "if report.failures.is_empty()"
replace: "if report.restored > 0"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, resumes_by_hand]
---
name: a-move-forgets-a-restore
proves: a commit on a removed shard is found in the audit trail
file: node/core/src/admin/transfers/history.rs
find: "tenant.moves() > 0"
replace: "tenant.moves() > 1"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, audit_trail]
---
name: an-undated-restore-replaces-later-tenants
proves: a restore that only an audit trail remembers replaces no other tenant
file: backup/src/restore/consent.rs
find: "&& cluster.has_lost_commits()"
replace: "&& false"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, spares_a_later_tenant]
---
name: a-resumed-restore-replaces-a-later-one
proves: consent covers only the tenants of the first run
file: backup/src/restore/consent.rs
find: "ids.get(&shard) < Some(&storage_id)"
replace: "!ids.contains_key(&shard)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, a_later_restore]
---
name: a-recreated-restore-inherits-the-consent
proves: only the first KvRestore of a transfer may replace records
file: backup/src/restore/claim.rs
find: "first != job.id && !job.confirmed"
replace: "first.is_empty()"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, retry]
---
name: a-returned-pod-overwrites
proves: only the first process of a Job may replace records
file: backup/src/restore/claim.rs
find: "first != process"
replace: "first.is_empty()"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, retry]
---
name: a-late-pod-overwrites
proves: a pod that starts after its consent has expired replaces no records
file: backup/src/restore/claim.rs
find: "clock::now_ms() >= job.expires_ms"
replace: "job.expires_ms == 0"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_repeated_restores.py, -k, retry]
---
name: a-consent-never-expires
proves: the operator gives no consent to an attempt after an hour
file: operator/src/restore/consent.rs
find: "observed.now < time.0"
replace: "Timestamp::UNIX_EPOCH < time.0"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, each_last_an_hour]
---
name: a-restored-status-counts-as-a-confirmation
proves: the consent of another object is invalid
file: operator/src/restore/consent.rs
find: "None => true,"
replace: "None => false,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, restored_label_or_status]
---
name: an-ownerless-job-leaves-the-consent
proves: a KvRestore that returns with its Job gets no --overwrite
file: operator/src/restore/consent.rs
find: "observed.has_orphans || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, returned_restore_overwrites]
fails_with: a new Job
---
name: an-old-confirmation-is-accepted
proves: a confirmation fits one failure of one object
file: operator/src/restore/consent.rs
find: ".get(ANNOTATION_CONFIRM) == Some(&expected)"
replace: ".contains_key(ANNOTATION_CONFIRM)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, returned_restore_overwrites]
---
name: a-returned-follower-keeps-running
proves: the ownerless pod of a restore is deleted
file: operator/src/restore/orphans.rs
find: "in &self.pods"
replace: "in self.pods.iter().skip(1)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, returned_standby_continues]
---
name: a-waiting-standby-counts-as-promoted
proves: a promotion completes without a Job only if the cluster no longer waits
file: operator/src/restore/validate.rs
find: " && cluster.awaited_restore().is_none()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_a_new_promotion]
---
name: a-future-time-is-refused-before-the-claim
proves: kvbackup uses up the consent before it checks its flags
file: backup/src/cli/restore.rs
find: "let claim = Claim::new("
replace: "recovery::parse_time(arguments.time.as_deref())?; let claim = Claim::new("
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_stalled_restores.py, -k, future_time]
---
name: a-claim-needs-every-shard
proves: an outage of another shard does not prevent the claim
file: backup/src/restore/notes.rs
find: "self.members.shard(0).note(&request)"
replace: "self.members.all_shards(super::cluster::DISCOVERY_TIMEOUT).await?[0].note(&request)"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_stalled_restores.py, -k, kill_while_a_shard_is_down]
---
name: an-expired-job-stays-unused
proves: a pod that finds its consent expired also uses up its Job
file: backup/src/restore/claim.rs
find: "if job.expires_ms == 0 {"
replace: "if has_expired(job) {"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_stalled_restores.py, -k, clock_of_one_node]
---
name: a-rejected-pod-overwrites
proves: a pod that the operator has rejected replaces no records
file: backup/src/restore/claim.rs
find: "Some(false) => return Ok(Some(ENDED)),"
replace: "Some(false) => return Ok(None),"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_stalled_restores.py, -k, waits_for_the_decision]
---
name: a-pod-needs-no-approval
proves: a pod replaces no records while the operator is stopped
file: backup/src/restore/claim.rs
find: "let Some(pod_uid) = self.pod_uid else"
replace: "let Some(pod_uid) = self.pod_uid.filter(|_| false) else"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/test_stalled_restores.py, -k, job_that_never_ran]
---
name: the-operator-ignores-an-earlier-claim
proves: a KvRestore that is created again has no consent, whatever held up the first
file: operator/src/restore/notes.rs
find: "Ok(first) if first == own =>"
replace: "Ok(first) if first.is_string() =>"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, whatever_held_it_up]
---
name: a-taken-consent-stays-valid
proves: the claim of an earlier object ends the consent
file: operator/src/restore/consent.rs
find: "observed.claim == Claim::Taken || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, claim_of_an_earlier_object]
---
name: a-job-starts-without-a-claim
proves: no Job is created before shard 0 has recorded the consent
file: operator/src/restore/validate.rs
find: "if let Claim::Failed(cause) = &observed.claim {"
replace: "if let Claim::Failed(cause) = &observed.claim && cause.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, after_a_failed_claim]
---
name: a-stalled-restore-keeps-its-consent
proves: a restore that continues after a stall needs a confirmation
file: operator/src/restore/consent.rs
find: "if !restore.is_pending() {"
replace: "if restore.is_completed() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, stall_ends_the_consent]
---
name: every-pod-is-approved
proves: a pod is approved only while the consent is valid
file: operator/src/restore/notes.rs
find: "|consent| consent.expires_ms > 0"
replace: "|consent| !consent.id.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, pod_is_rejected_if_the_consent_ends]
