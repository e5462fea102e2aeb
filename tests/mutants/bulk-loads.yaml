name: a-repeated-load-counts-as-new
proves: a retry of a load does not count its records twice
file: node/state/src/state/transfers/loaded_keys.rs
find: "range.end().as_ref() < first"
replace: "range.end().as_ref() <= first"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, only_a_load_that_may_repeat]
---
name: a-key-repeats-within-a-load
proves: a key that a load has twice is stored once
file: node/state/src/state/transfers/loaded_keys.rs
find: "|a, b| a < b"
replace: "|a, b| a <= b"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, only_a_load_that_may_repeat]
---
name: a-loaded-range-is-forgotten
proves: the limit on the loaded ranges loses no key
file: node/state/src/state/transfers/loaded_keys.rs
find: "self.merge(0..=1);"
replace: "self.0.remove(0);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, loaded_key_is_never_new]
---
name: a-stage-is-empty-after-a-restart
proves: a member that restarts during a transfer reaches the same state
file: node/state/src/state/transfers/table.rs
find: "is_some_and(|loaded|"
replace: "is_none_or(|loaded|"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, restart_and_snapshot_give_the_same_state]
---
name: a-page-is-new-by-another-header
proves: only the header of a page's own collection shows that the page is new
file: node/state/src/state/operation/key_slot.rs
find: ".filter(|old| old.id == paged.id)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, only_a_page_that_may_exist]
---
name: a-load-ignores-recent-tenants
proves: a tenant with few requests does not wait behind several loads
file: node/core/src/raft/write/queue.rs
find: "at.elapsed() < SHARED_PERIOD"
replace: "at.elapsed() < SHARED_PERIOD / 4"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, log_is_shared]
---
name: a-bad-line-cancels-the-previous-batch
proves: the error of an import counts the batch that was being written
file: node/core/src/http/resource/import.rs
find: "self.read_batch(lines).map(Ok)"
replace: "self.read_batch(lines).map(|read| read.map(Ok))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, reading_ahead_changes_no_count]
