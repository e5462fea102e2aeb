name: stage-pages-are-reaped
proves: a staged transfer keeps pages whose owner arrives later
file: node/state/src/state/tables.rs
find: None => !self.transfers.staged.contains_key(&storage_id),
replace: None => true,
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, stage_is_reaped_only_after_its_commit]
---
name: loaded-orphan-pages-stay
proves: pages that are loaded without an owner are reaped after the commit
file: node/state/src/state/batch/owners.rs
find: 'added: 0 }'
replace: 'added: 1 }'
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, stage_is_reaped_only_after_its_commit]
---
name: rename-loses-its-pages
proves: a collection that one write moves to another key keeps its pages
file: node/state/src/state/batch/owners.rs
find: same.iter().map(
replace: same.iter().take(1).map(
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, renames_and_swaps_keep_their_pages]
---
name: refused-write-disowns-pages
proves: a write that is rolled back leaves the owners unchanged
file: node/state/src/state/batch/savepoint.rs
find: truncate(savepoint.owner_changes)
replace: reserve(savepoint.owner_changes)
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, refused_write_keeps_the_owner]
---
name: reaped-collection-is-adopted
proves: no key gets a collection whose pages may be partly removed
file: node/state/src/state/batch/owners.rs
find: '!is_deleted && self'
replace: '!is_deleted || self'
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, deleted_collection_is_never_adopted]
---
name: owned-pages-are-reaped
proves: apply checks again that a collection has no owner
file: node/state/src/state/maintenance/pages.rs
find: batch.reap_cursor(tenant, id)?
replace: batch.reap_cursor(tenant, id)?.or(Some(0))
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, owned_pages_are_not_reaped]
---
name: page-has-no-history
proves: an increment has every changed page
file: node/state/src/state/batch/pages.rs
find: self.changes.push(self.new_change
replace: drop(self.new_change
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, every_point_equals_the_state]
---
name: page-reap-takes-no-revision
proves: each removed page has a revision of its own
file: node/state/src/state/batch/pages.rs
find: self.next_revision();
replace: ''
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, every_removal_of_the_owner]
---
name: page-is-scanned
proves: scans skip pages and drafts
file: node/state/src/state/view/scan.rs
find: .max(FIRST_CLIENT_KEY
replace: .min(FIRST_CLIENT_KEY
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, pages_and_drafts_are_hidden]
---
name: page-is-evicted
proves: eviction and range deletes skip pages and drafts
file: node/state/src/state/view/ranges.rs
find: from.max(FIRST
replace: from.min(FIRST
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, pages_and_drafts_are_hidden]
---
name: page-is-counted
proves: a page is not a key of its tenant
file: node/state/src/state/batch/pages.rs
find: self.store_row(tenant, key, old, new);
replace: self.store_row(tenant, key, old, new); self.change_usage(tenant, |usage| usage.rows += 1);
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, pages_are_neither_keys_nor_charged]
---
name: page-gets-a-ttl
proves: a page never expires
file: node/state/src/state/batch/pages.rs
find: 'expires_at_ms: None'
replace: 'expires_at_ms: Some(self.tables.clock_ms + 60_000)'
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, pages_are_neither_keys_nor_charged]
---
name: owner-fills-an-increment
proves: the size of an increment counts only the changed pages
file: node/state/src/state/view/copy.rs
find: header.own_bytes(key)
replace: header.charge(key)
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, pages_are_neither_keys_nor_charged]
---
name: full-disk-refuses-a-paged-pop
proves: a queue drains while the disks are full
file: node/state/src/state/operation.rs
find: => put.growth > 0,
replace: => !put.pages.is_empty(),
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, full_disks_and_eviction_count_only_growth]
---
name: paged-push-evicts-its-whole-size
proves: a cache evicts only for the growth of a collection
file: node/state/src/state/operation/put_paged.rs
find: '&self.key, self.growth,'
replace: '&self.key, self.paged.bytes,'
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, full_disks_and_eviction_count_only_growth]
---
name: unreadable-page-is-a-refusal
proves: a member that cannot read a row does not diverge from the others
file: node/state/src/state/collection.rs
find: self.failure.set(Some(error));
replace: drop(error);
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, row_that_is_corrupt_on_one_member]
---
name: page-is-in-the-feed
proves: feeds skip pages
file: node/state/src/state/change.rs
find: ' && !is_internal_key(&self.key)'
replace: ''
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_pages.py, -k, hidden]
---
name: event-gets-a-later-paged-value
proves: the event of a paged collection has its value only at the same revision
file: node/state/src/state/rows/record.rs
find: self.revision == earlier.revision
replace: self.revision >= earlier.revision
prepare: [[make, build]]
check: [dev/pytest, tests/moves/test_pages.py, -k, hidden]
