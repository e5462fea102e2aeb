name: a-chain-accepts-an-increment-without-its-tenant
proves: an increment that omits a tenant is no part of its chain, even if the marker of the omission is lost
file: backup/src/merge/increments.rs
find: begin.omitted.iter().all(|omitted| omitted.id != id)
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "merge::tests::malformed_increment"]
---
name: a-chain-uses-a-later-view
proves: a recovery point has nothing that was read after it
file: backup/src/catalog/chain.rs
find: increment.view() <= point.id.to
replace: increment.id.to <= point.id.to
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "chain_has_nothing_that_was_read_after_its_point"]
---
name: a-damaged-chain-has-a-lag
proves: a damaged backup is not current
file: backup/src/agent/status.rs
find: "self.has_all_shards && damage.is_none()"
replace: "self.has_all_shards"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, not_current]
---
name: a-moved-object-is-accepted
proves: an object under another name is not restored
file: backup/src/repository/part.rs
find: if header.name != names::stem(name) {
replace: if header.name.is_empty() {
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "object_under_another_name_is_damaged"]
---
name: a-named-restore-returns-discarded-records
proves: naming a tenant does not undo its restore
file: backup/src/recovery/point.rs
find: "Some(EndCause::Replaced)"
replace: "Some(EndCause::Deleted)"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, restore_discarded]
---
name: a-repeated-restore-resets-later-tenants
proves: a restore that runs again does not replace the records of a tenant that was created since
file: backup/src/restore/plan.rs
find: let is_kept = certain.contains(name)
replace: let is_kept = !certain.is_empty()
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "restore::repeated_restore"]
---
name: a-restore-fills-another-owners-tenant
proves: a restore does not give records to another owner's tenant that has the same name
file: backup/src/restore/plan.rs
find: if former == *owner {
replace: if former == *owner || !owner.is_empty() {
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "restore::refused_restore"]
---
name: a-restore-ignores-a-loss
proves: a restore without a time is refused after a loss of data
file: backup/src/recovery/point.rs
find: "if !follows_restore {"
replace: "if !follows_restore && name.is_empty() {"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, after_a_loss]
---
name: a-restore-ignores-an-earlier-cluster
proves: a restore does not take the backup of a cluster that was created again by default
file: backup/src/recovery/open.rs
find: "is_too_early || selection.implied_cluster"
replace: "is_too_early && selection.implied_cluster"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, created_again]
---
name: a-restore-ignores-the-fingerprint
proves: a chain whose records differ from the fingerprint of its recovery point is refused
file: backup/src/merge/state.rs
find: .filter(|expected| *expected != self.at_point)
replace: .filter(|expected| expected.count > self.at_point.count)
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "merge::tests::increment_that_lacks_a_key"]
---
name: a-restore-revives-a-deleted-range
proves: a record that a pending range delete hides is not restored
file: backup/src/merge/increments.rs
find: point.ranges.clone_from(&section.ranges);
replace: point.ranges.clear();
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "merge::tests::every_point"]
---
name: a-restore-takes-the-newest-of-two-histories
proves: a restore does not choose between a cluster and its copy
file: backup/src/recovery/writers.rs
find: "other.first_copy_ms().is_none()"
replace: "other.first_copy_ms().is_some()"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, copy_of_the_volumes]
---
name: an-older-copy-repeats-records
proves: the older full copy continues after the last record that was sent
file: backup/src/merge/state.rs
find: "self.key <= self.destination.sent"
replace: "self.key < self.destination.sent"
prepare: [[make, build]]
check: [dev/pytest, tests/backups, -k, older_copy_replaces]
---
name: any-overwrite-value-replaces-records
proves: only the target cluster's id acknowledges that a restore replaces records
file: backup/src/restore/plan.rs
find: id.trim().eq_ignore_ascii_case(cluster)
replace: id.is_empty() == cluster.is_empty()
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "restore::refused_restore"]
---
name: backup-accepts-stream-with-missing-entry
proves: a page or an increment is stored only if it has all its entries
file: backup/src/members/stream.rs
find: Some(end) if end.entries == self.entries => Ok(()),
replace: Some(end) if end.entries >= self.entries => Ok(()),
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "members::stream"]
---
name: backup-counts-omitted-tenant-as-current
proves: the lag of a tenant keeps growing until its own increments have closed the gap in its chain
file: backup/src/agent/progress.rs
find: if tenant.omitted_until.is_none() && !omitted.contains(id) {
replace: if !omitted.contains(id) {
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "agent::progress"]
---
name: backup-ignores-lost-write-in-full-copy
proves: a backup starts a new timeline if the shard has lost a write that only a full copy has read
file: backup/src/agent/session.rs
find: if from != begin.from && from != begin.view {
replace: if from != begin.from && from == begin.view {
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "agent::history::lost_write_that_only_a_full_copy"]
---
name: backup-resumes-across-a-gap
proves: an agent does not continue a chain that has a gap in the repository
file: backup/src/agent/summary.rs
find: (increment.id.from..increment.id.to).contains(reach)
replace: (Position::default()..increment.id.from.max(increment.id.to)).contains(reach)
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-backup, --test, backup, --, "agent::resume::gap_in_the_repository"]
---
name: the-newest-chain-is-pruned
proves: an existing tenant keeps its newest chain, whatever its age
file: backup/src/prune/plan.rs
find: let is_needed = is_newest || self
replace: let is_needed = (is_newest && is_verified) || self
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "failing_fulls_leave_the_newest_chain"]
---
name: kvbackup-ignores-the-floor
proves: kvbackup changes nothing while a shard is below the floor
file: backup/src/members/shard.rs
find: "Some(level) if level < LEVEL_FLOOR =>"
replace: "Some(level) if level < LEVEL_FLOOR - 1 =>"
prepare: [[make, build]]
check: [dev/pytest, tests/compat/members/test_low_level.py, -k, restore_is_refused]
