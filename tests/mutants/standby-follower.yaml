name: promote-accepts-a-writable-tenant
proves: a planned promotion waits until every tenant is read-only
file: backup/src/restore/standby/promotion.rs
find: "if !stage.note.settings.read_only =>"
replace: "if false && !stage.note.settings.read_only =>"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, until_every_tenant]
---
name: promote-accepts-an-old-point
proves: a planned promotion needs recovery points of the last 2 minutes
file: backup/src/restore/standby/promotion.rs
find: "stage.point().time_ms + MAX_STANDBY_LAG_MS < clock::now_ms()"
replace: "stage.point().time_ms == 0"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, old_point]
---
name: promote-ignores-later-points
proves: a read-only point does not count if the backup has a later one
file: backup/src/restore/standby/promotion.rs
find: "point.time_ms >= fresh_ms"
replace: "point.time_ms >= fresh_ms / 2"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, cannot_reach_the_fresh]
---
name: promote-omits-an-unnamed-tenant
proves: a planned promotion waits for a tenant whose full copy has not started
file: backup/src/restore/standby/promotion.rs
find: "if !state.is_listed() {"
replace: "if state.inventory.is_none() {"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, does_not_name]
---
name: a-lagging-standby-is-current
proves: a standby is not current above 2 minutes of lag
file: backup/src/progress.rs
find: "&& is_recent;"
replace: "&& (is_recent || true);"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, old_point]
---
name: a-standby-with-a-problem-is-current
proves: a standby is not current while it has a problem
file: backup/src/progress.rs
find: "&& standby.problems.is_empty()"
replace: "&& true"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, damaged_increment]
---
name: a-standby-ignores-a-shard-without-a-backup
proves: a standby is not current while a shard of the primary has no recovery point
file: backup/src/restore/standby/inventory.rs
find: "!ids.contains_key(&shard)"
replace: "false && !ids.contains_key(&shard)"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, shard_without]
fails_with: the problem NoBackup
---
name: sigterm-interrupts-a-round
proves: a terminated follower leaves no incomplete stage
file: backup/src/restore/standby.rs
find: "timeout(STOP_TIMEOUT, jobs.count())"
replace: "timeout(Duration::ZERO, jobs.count())"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, sigterm_finishes]
---
name: a-round-skips-increments
proves: a round loads every increment since the seal
file: backup/src/restore/standby/round.rs
find: "history.changes(stage.point().moment(), point)"
replace: "history.changes(point.moment(), point)"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, causes_no_reload]
---
name: a-round-keeps-old-settings
proves: a promoted tenant has the users of its last recovery point
file: backup/src/restore/standby/round.rs
find: "changes.finish().await?.map(Box::new)"
replace: "changes.finish().await?.map(Box::new).filter(|_| false)"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, users_and_notification]
---
name: a-seal-omits-range-deletes
proves: records that a pending range delete hides do not return
file: backup/src/restore/standby/stage.rs
find: "ranges: state.ranges.clone(),"
replace: "ranges: Vec::new(),"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, pending_range]
---
name: a-seal-omits-notifications
proves: a promoted tenant keeps its keyspace notifications
file: backup/src/restore/standby/stage.rs
find: "state.notifications.unwrap_or_default()"
replace: "0"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, users_and_notification]
---
name: a-standby-ignores-the-fingerprint
proves: a stage that differs from the backup is found
file: backup/src/restore/standby/verify.rs
find: "merged.fingerprint == sample.fingerprint"
replace: "merged.fingerprint.count <= sample.fingerprint.count"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, fingerprint_differs and replaced]
---
name: force-hides-an-incomplete-stage
proves: a forced promotion names each incomplete tenant
file: backup/src/restore/standby/warnings.rs
find: "!stage.is_complete() && !stage.is_atomic,"
replace: "false,"
prepare: [[make, build]]
check: [dev/pytest, tests/compat/tests/test_recorded_standby.py, -k, stages_are_promoted_without]
---
name: force-hides-a-stage-that-differs
proves: a forced promotion names each tenant that failed its verification
file: backup/src/restore/standby/warnings.rs
find: "stage.note.differs,"
replace: "false,"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, fingerprint_differs and named]
---
name: force-hides-a-stale-tenant
proves: a forced promotion names each tenant that lacks its newest recovery point
file: backup/src/restore/standby/warnings.rs
find: "newest.time_ms > point_ms"
replace: "newest.time_ms / 2 > point_ms"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, unusable_increment and damaged]
---
name: force-hides-a-missing-tenant
proves: a forced promotion names each tenant that it could not load
file: backup/src/restore/standby/warnings.rs
find: "missing.push((name, cause));"
replace: "missing.extend(Some((name, cause)).filter(|_| false));"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, fails_the_promotion]
---
name: force-waits-for-stalled-downloads
proves: a forced promotion goes on without a bucket that only lists
file: backup/src/restore/standby/source.rs
find: "object.bytes > 0"
replace: "object.bytes == u64::MAX"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, bucket_is_silent]
fails_with: the end of the promotion
---
name: a-stage-is-dropped-without-a-marker
proves: only a deletion on the primary drops a stage
file: backup/src/restore/standby/inventory.rs
find: "None => catalog.copies(name).iter().any(is_deleted),"
replace: "None => true,"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, without_a_marker]
---
name: a-standby-follows-a-loss-of-data
proves: the stages stay when the primary loses data
file: backup/src/restore/standby/inventory.rs
find: "backup.check_point(&chain, None)"
replace: |-
  if chain.point_ms() > 0 {
      return Ok(Newest { point: SourcePoint::of(&chain), copied: chain.full.from, has_moved: false, doubt: None });
  }
  backup.check_point(&chain, None)
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, returns_to_an_earlier]
---
name: a-new-tenant-replaces-the-stage-of-a-lost-one
proves: the restore of one tenant does not accept the loss of another
file: backup/src/restore/standby/state.rs
find: "stage.point().timeline != point.timeline"
replace: "false && stage.point().timeline != point.timeline"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, name_of_a_lost]
---
name: a-standby-mixes-two-primaries
proves: the stages of another cluster are not replaced
file: backup/src/restore/standby/target.rs
find: "if *cluster != context.options.source_cluster() {"
replace: "if cluster.is_empty() {"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, another_primary]
---
name: large-tenants-load-one-at-a-time
proves: a restore loads a large tenant on each shard at once
file: backup/src/restore/slots.rs
find: "(Limit::LargeInShard(shard), 1)"
replace: "(Limit::LargeInShard(0), 1)"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, all_shards_at_once and restore]
fails_with: one load on each shard
---
name: promotion-keeps-a-duplicate-stage
proves: a promotion deletes the second copy of a tenant that two followers loaded on different shards
file: backup/src/restore/standby.rs
find: match commit::drop_duplicates(context).await {
replace: match Ok::<(), Error>(()) {
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, newer_of_two_stages]
---
name: promote-trusts-the-first-new-point
proves: a point that was read before the promotion is no proof, whatever the clocks show
file: backup/src/restore/standby/freshness.rs
find: "if observed.is_new &&"
replace: "if is_new &&"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, arrive_late]
---
name: promote-trusts-points-that-arrive-late
proves: old points of a replicated bucket are no proof
file: backup/src/restore/standby/freshness.rs
find: "newest_ms >= self.since_ms + self.lead_ms"
replace: "newest_ms >= (self.since_ms + self.lead_ms) / 2"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, arrive_late]
---
name: promote-resumes-without-proof
proves: a resumed promotion checks again that the primary is read-only
file: backup/src/restore/standby/promotion.rs
find: "= missing_proof(state) {"
replace: "= missing_proof(state).filter(|_| !state.has_promoted) {"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, resumed_promotion]
---
name: promote-ignores-an-empty-shard
proves: a planned promotion needs a fresh point of every shard
file: backup/src/restore/standby/promotion.rs
find: "(0..inventory.shards)"
replace: "(0..inventory.shards.min(1))"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, was_empty_at_its_last]
---
name: a-silent-last-shard-counts-as-removed
proves: a standby knows the number of the shards of the primary
file: backup/src/restore/standby/inventory.rs
find: "recorded.max(last + 1)"
replace: "last + 1"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, shard_without]
fails_with: the problem NoBackup
---
name: promotion-ignores-a-failed-drop
proves: a promotion succeeds only when no duplicate stage remains
file: backup/src/restore/standby/commit.rs
find: "return Err(error);"
replace: "return Ok(());"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, unused_stage_is_dropped]
---
name: a-repeated-promotion-refills-a-moved-tenant
proves: a promotion that is sent again brings back no deleted record
file: backup/src/restore/standby/state.rs
find: "details.is_some_and(is_replaced)"
replace: "details.is_some_and(is_replaced) && *keys > 0"
prepare: [[make, build]]
check: [dev/pytest, tests/backups/standby, -k, moved_and_emptied]
