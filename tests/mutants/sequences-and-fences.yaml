---
name: an-earlier-sequence-is-applied
proves: a delayed attempt of an earlier request is not applied again
file: node/state/src/state/entries/request_id.rs
find: "Lookup::Settled(Err(Refusal::SequenceOutdated { latest: latest.sequence }))"
replace: Lookup::Successor
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::idempotency::sequences"]
---
name: a-fence-accepts-a-later-record
proves: a condition on create_revision fails for any other record with the key
file: node/state/src/state/operation/checks.rs
find: record.create_revision == expected
replace: record.create_revision >= expected
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::model"]
---
name: a-rebuild-reuses-lost-revisions
proves: a rebuilt group skips the revisions that the lost members may have used
file: node/state/src/state/rebuild.rs
find: batch.tables.revision += SKIPPED_REVISIONS;
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::level"]
