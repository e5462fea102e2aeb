name: a-store-opens-unchecked
proves: a member with a damaged journal gives no wrong answer
file: node/state/src/storage/fjall_store.rs
find: "Self::open_with(directory, OnInconsistency::Refuse)"
replace: "Self::open_with(directory, OnInconsistency::Open)"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "damaged_journal_is_rebuilt"]
---
name: tables-may-be-ahead-of-the-journal
proves: a store is refused if a table has a batch that the journal has lost
file: node/state/src/storage/recovery.rs
find: "unmatched.range(first..).next()"
replace: "unmatched.range(first..first).next()"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::journal_may_lose"]
---
name: an-emptied-journal-looks-new
proves: the loss of all batches of a journal is detected
file: node/state/src/storage/recovery.rs
find: ".map(|mark| mark.first_seqno).or(oldest.first_seqno)"
replace: ".and(None).or(oldest.first_seqno)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::journal_may_lose"]
---
name: an-older-journal-may-be-unreadable
proves: no batch is replayed after a lost one
file: node/state/src/storage/recovery.rs
find: "earlier.has_unreadable_rest || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::full_journal"]
---
name: an-older-journal-may-be-short
proves: a journal that is cut between two batches is detected
file: node/state/src/storage/recovery.rs
find: "map_or(0, |mark| mark.previous_seqno)"
replace: "map_or(0, |_| 0)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::full_journal"]
---
name: an-unflushed-journal-may-be-missing
proves: a journal that was deleted before its flush is detected
file: node/state/src/storage/recovery.rs
find: "tree.version <= keyspace.version"
replace: "tree.version < keyspace.version"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::full_journal"]
---
name: batch-numbers-need-not-ascend
proves: a damaged sequence number cannot pass for a table's newest batch
file: node/state/src/storage/recovery.rs
find: "journal.is_misnumbered || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::wrong_sequence_number"]
---
name: the-first-batch-has-any-number
proves: the engine skips no batch for a damaged sequence number
file: node/state/src/storage/recovery.rs
find: "journal.first_seqno != Some(mark.first_seqno)"
replace: "journal.first_seqno > Some(mark.first_seqno)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::first_batch_is_not_skipped"]
---
name: a-keyspace-may-be-missing
proves: a keyspace that has lost its files is not created again without rows
file: node/state/src/storage/recovery.rs
find: "!trees.contains_key(id)"
replace: "trees.is_empty() && !trees.contains_key(id)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::damaged_manifest"]
---
name: a-manifest-is-not-verified
proves: a damaged list of tables is refused
file: node/state/src/storage/recovery/trees.rs
find: "checksum.starts_with(&xxh3_128(&bytes).to_le_bytes())"
replace: "!bytes.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::damaged_manifest"]
---
name: a-compaction-hides-a-flushed-deletion
proves: a store is refused if its tables lack a row that a lost batch has deleted
file: node/state/src/storage/recovery/marks.rs
find: "newest.flushed_seqno = flushed_seqno;"
replace: "newest.flushed_seqno = None;"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::compaction_does_not_hide"]
---
name: a-start-destroys-the-rest-of-a-journal
proves: the batches after the damage can still be salvaged after a start
file: node/state/src/storage/recovery.rs
find: "salvage::keep_damaged_journal(directory, journal);"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::salvage_skips_only"]
---
name: salvage-takes-a-value-for-a-batch
proves: a tenant's value cannot add rows to a salvaged store
file: node/state/src/storage/recovery/journal.rs
find: "length if length == rest.len()"
replace: "length if length > 0"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "recovery::tests::salvage_takes_no_value"]
---
name: a-store-is-discarded-despite-a-purged-log
proves: a damaged store is kept if the log cannot rebuild it
file: node/src/lifecycle/stores.rs
find: "log.purged().is_none() && log.last().is_some()"
replace: "log.last().is_some()"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "sole_voter_that_cannot_rebuild"]
---
name: a-sole-voter-confirms-its-own-rows
proves: a sole voter's damaged rows do not reach a new member
file: node/core/src/raft/maintenance/compare_digests.rs
find: "Verdict::SoleVoter => self.report_unconfirmed(),"
replace: "Verdict::SoleVoter => self.record_shared(scrub.drift),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "sole_voter_serves_with_a_wrong_digest"]
