name: a-busy-tenant-shortens-all-histories
proves: a busy tenant shortens its own history and no other
file: node/core/src/changefeed/index.rs
find: "self.tenants.iter().map(|(tenant, history)| (history.bytes, tenant.0))"
replace: "self.tenants.iter().map(|(tenant, _)| (0, tenant.0))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::busy_tenant_does_not_evict_other_history"]
---
name: a-change-is-published-before-its-commit
proves: the feed publishes no uncommitted change
file: node/core/src/changefeed/writer.rs
find: self.prepared = Some((changes, end));
replace: self.prepared = Some((changes, end)); self.publish();
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::uncommitted_changes_are_discarded"]
---
name: a-feed-takes-the-event-of-another-key
proves: a feed gets only the shared events of the changes under its prefix
file: node/core/src/changefeed/events.rs
find: |-
  while cached.next_if(|(key, _)| key.revision < revision).is_some() {}
              if let Some((_, event)) = cached.next_if(|(key, _)| key.revision == revision) {
replace: "if let Some((_, event)) = cached.next_if(|(key, _)| key.revision <= revision) {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shared_feeds::shared_events_stay_within"]
---
name: a-gap-in-history-is-skipped
proves: a feed reader is notified of missing changes, also after a power cut
file: node/core/src/changefeed/recovery.rs
find: "Frame::End => return None,"
replace: "Frame::End => return Some((cursor.reached.offset, Footer::default())),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::torn_tail_is_truncated_or_reported"]
---
name: an-increment-continues-a-history-that-is-ahead
proves: a view of another history is refused if the shard is ahead of it
file: node/core/src/changefeed/changed_keys.rs
find: 'if from_is_view && cache.overtakes(from) {'
replace: 'if from_is_view && cache.overtakes(from) && through == 0 {'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::copy::tests::view_of_a_shorter"]
---
name: an-increment-continues-another-history
proves: a position of another history is refused
file: node/core/src/changefeed/changed_keys.rs
find: 'if cache.contradicts(from) {'
replace: 'if cache.contradicts(from) && through == 0 {'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::copy::tests::position_of_another"]
---
name: deleted-values-stay-in-history
proves: the changes of a deleted tenant are erased from the history files
file: node/core/src/changefeed/compactor.rs
find: "!is_dropped && !self.deleted.contains(&header.tenant)"
replace: "!is_dropped"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::deleted_tenant_is_erased_from_disk"]
---
name: encoded-events-cross-tenants
proves: a feed never gets an event that was encoded for another tenant
file: node/core/src/changefeed/events.rs
find: "tenant: self.tenant,"
replace: "tenant: TenantId(self.tenant.0.min(1)),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::events::tests::event_is_found_only"]
---
name: history-is-compacted-before-the-commit
proves: a kill before the commit of the store loses no history
file: node/core/src/changefeed/compactor.rs
find: "while !is_committed() && !self.is_stopped() {"
replace: "while !is_committed() && self.max_bytes == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::segments_are_not_compacted"]
---
name: rows-are-committed-before-their-history
proves: a kill leaves no committed row whose change is missing from the history
file: node/state/src/storage/write_back/committer.rs
find: "hook();"
replace: "let _ = hook;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::buffered_changes"]
---
name: a-change-misses-a-shorter-prefix
proves: a change wakes every feed that selects it
file: node/core/src/changefeed/waiters.rs
find: "misses += 1;"
replace: "break;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::change_wakes_exactly"]
---
name: a-feed-skips-its-undelivered-changes
proves: a feed skips only changes that it does not select
file: node/core/src/changefeed/feeds.rs
find: "|quiet| quiet.after <= after"
replace: "|quiet| quiet.after <= after || after > 0"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::subscriber_skips_only"]
---
name: a-feed-skips-the-change-that-woke-it
proves: a feed delivers the change that ends its wait
file: node/core/src/changefeed/waiters.rs
find: "change.revision.saturating_sub(1)"
replace: "change.revision"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "changefeed::tests::subscriber_skips_only"]
