name: an-entry-reads-without-a-bound
proves: the list bytes that one entry reads are bounded
file: node/state/src/state/batch/write_cost.rs
find: "self.entry_read_bytes >= MAX_ENTRY_READ_BYTES"
replace: "self.entry_read_bytes >= MAX_ENTRY_READ_BYTES * 64"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, full_entry_refuses]
---
name: an-entry-is-full-below-its-level
proves: an entry of level 10 is applied as release 0.7.0 applies it
file: node/state/src/state/batch/write_cost.rs
find: "self.tables.level >= Level::SHARED_POPS"
replace: "self.tables.level >= Level::FLOOR"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, full_entry_refuses]
---
name: an-entry-inherits-the-reads-of-its-batch
proves: a result does not depend on how a member divides the log into batches
file: node/state/src/state/machine.rs
find: "batch.begin_entry();"
replace: "batch.begin_write();"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, full_entry_refuses]
---
name: stored-responses-do-not-fill-an-entry
proves: retries of a large pop cannot make one entry read without a bound
file: node/state/src/state/batch/requests.rs
find: "self.entry_read_bytes += bytes;"
replace: "self.entry_read_bytes += bytes.min(1);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, stored_responses_fill]
---
name: pops-share-an-unbounded-entry
proves: a pop gets its own entry while the level does not bound what an entry reads
file: node/core/src/raft/write/prepared.rs
find: "level < Level::SHARED_POPS"
replace: "level < Level::FLOOR"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, pops_share_entries]
