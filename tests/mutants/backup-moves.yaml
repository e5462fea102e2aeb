name: a-move-skips-the-last-increment
proves: a move keeps the writes that precede its freeze
file: backup/src/mover/attempt.rs
find: "if stage.copy_last_increments(until_ms).await?"
replace: "if (until_ms > 0 || stage.copy_last_increments(until_ms).await?)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, acknowledged]
---
name: a-move-ignores-the-fingerprint
proves: a copy that differs from its source is not committed
file: backup/src/mover/stage.rs
find: "Ok(found) if found == expected =>"
replace: "Ok(found) if found.count >= expected.count =>"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, differs]
---
name: a-move-ignores-lost-history
proves: an increment that omits the tenant does not count as empty
file: backup/src/mover/stage.rs
find: "if stream.begin().omitted.is_empty() {"
replace: "if stream.begin().omitted.len() < 2 {"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, history]
---
name: a-move-ignores-the-clocks
proves: a tenant does not move to a shard whose clock would expire its records early
file: backup/src/mover/steps.rs
find: "if skew_ms > MAX_CLOCK_SKEW_MS {"
replace: "if skew_ms == u64::MAX {"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, clock]
---
name: a-mover-drops-the-only-copy
proves: a sealed stage outlives the loss of its source
file: backup/src/mover/attempt.rs
find: "if arrival.sealed.is_some() =>"
replace: "if arrival.sealed == Some(0) =>"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, only_copy]
---
name: a-mover-finishes-a-lost-commit
proves: the source keeps its rows unless the target still has the tenant
file: backup/src/mover/manual.rs
find: "its data meanwhile.\n            self.advance(moving).await?;"
replace: "its data meanwhile."
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, target_that_loses]
---
name: a-moved-tenant-counts-as-deleted
proves: a restore of all tenants includes one that has no copy on its new shard yet
file: backup/src/agent/tenants.rs
find: "Some(end) => (EndCause::Moved, end),"
replace: "Some(end) => (EndCause::Deleted, end),"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_backups.py, -k, between_two]
---
name: a-restore-duplicates-a-moving-tenant
proves: a tenant between two shards is not restored as a missing one
file: backup/src/restore/plan.rs
find: "None if self.cluster.left.contains(target) =>"
replace: "None if self.cluster.left.contains(target) && target.is_empty() =>"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_backups.py, -k, between_two]
---
name: a-departed-tenant-gets-recovery-points
proves: the rows that a tenant left behind are not backed up as its current state
file: node/core/src/admin/copy/increment.rs
find: "tenant.left_for().is_none()"
replace: "tenant.left_for() != Some(u32::MAX)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_backups.py, -k, between_two]
---
name: a-mover-replaces-the-only-copy
proves: a sealed stage is not replaced from a source that has lost its freeze
file: backup/src/mover/steps.rs
find: "view.revision < freeze"
replace: "freeze == 0"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, only_copy]
---
name: a-mover-revives-outdated-rows
proves: the rows of a finished move do not become a second tenant
file: backup/src/mover/steps.rs
find: "count(listing) > own"
replace: "count(listing) < own"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, outdated_rows]
---
name: a-load-enters-another-stage
proves: a load of a move reaches only the stage of its tenant
file: node/state/src/state/transfers/commands.rs
find: "staged.name.tenant != tenant"
replace: "staged.name.id == tenant"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, differs]
---
name: a-mover-numbers-no-load
proves: a target that has lost a load gets a new copy
file: backup/src/mover/stage.rs
find: "self.loads += 1;"
replace: "self.loads = 1;"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, loses_a_load]
---
name: a-mover-finishes-before-the-backup
proves: the source keeps its rows until the repository has the tenant
file: backup/src/mover/manual.rs
find: "found == Found::Point"
replace: "found != Found::NoTenant"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, keeps_its_rows]
---
name: a-cancellation-deletes-the-only-copy
proves: the rows of an uncommitted move are not taken for those of a deleted tenant
file: backup/src/mover/manual.rs
find: "was_committed && homes.is_empty() && is_committed().await?"
replace: "was_committed || homes.is_empty()"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, cannot_be_cancelled]
---
name: keep-deletes-the-current-copy
proves: only a copy with fewer moves is deleted
file: backup/src/mover/keep.rs
find: "other.moves < self.moves"
replace: "other.moves != self.moves"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, ignores_an_outdated]
---
name: keep-commits-an-intact-move
proves: a stage is not committed while its source may have later writes
file: backup/src/mover/keep.rs
find: "map(|()| false)"
replace: "map(|()| true)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_mover.py, -k, keep_deletes_no]
---
name: an-outdated-copy-is-restored
proves: the copy with more moves counts
file: backup/src/catalog/copies.rs
find: "own.moves > other.moves"
replace: "own.moves < other.moves"
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, copy_with_more_moves]
---
name: a-restore-guesses-between-two-copies
proves: two copies that cannot be compared need a choice
file: backup/src/catalog/copies.rs
find: "overlaps && !may_have_moved"
replace: "overlaps && may_have_moved"
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, copy_with_more_moves]
---
name: a-lost-arrival-is-restored-empty
proves: a tenant that was created again does not hide the loss of a moved one
file: backup/src/catalog/copies.rs
find: "(!is_settled).then_some(source)"
replace: "is_settled.then_some(source)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, lost_before]
---
name: a-lost-arrival-counts-as-deleted
proves: a restore of all tenants includes one that its new shard has lost
file: backup/src/agent/moves.rs
find: "if has_left => Fate::Lost"
replace: "if has_left => Fate::Ended(EndCause::Deleted)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, lost_before]
---
name: a-move-hides-an-earlier-loss
proves: a move after a loss of data does not excuse that loss
file: backup/src/agent/resume.rs
find: "previous && !moves::has_moved_after_loss"
replace: "previous || !moves::has_moved_after_loss"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, hide_a_loss]
---
name: keep-deletes-a-recreated-tenant
proves: moves are compared only between copies of one tenant
file: backup/src/mover/keep.rs
find: "self.identity == other.identity"
replace: "other.identity.is_some()"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, with_more_moves]
---
name: a-second-move-counts-as-a-deletion
proves: a shard that a tenant has passed through does not prove its deletion
file: backup/src/agent/moves.rs
find: "moves.finished.get(name) < Some(revision)"
replace: "moves.finished.get(name) != Some(revision)"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, two_missed_moves]
---
name: a-recreated-tenant-hides-a-lost-one
proves: the move of a new tenant does not excuse the loss of an earlier one
file: backup/src/recovery/point.rs
find: "if first.tenant.has_arrived()"
replace: "if own.tenant.has_arrived()"
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_losses.py, -k, hide_the_lost_one]
