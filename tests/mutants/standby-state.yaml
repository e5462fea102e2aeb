name: sigterm-drops-a-sealed-stage
proves: the cleanup of a restore spares sealed stages
file: node/state/src/state/transfers/table.rs
find: "staged.incoming.is_none() && staged.standby.is_none()"
replace: "staged.incoming.is_none()"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: an-idle-sealed-stage-is-dropped
proves: a standby outlasts an outage of its follower
file: node/state/src/state/transfers/table.rs
find: ".filter(|(_, staged)| staged.standby.is_none())"
replace: ".filter(|_| true)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-seal-skips-an-increment
proves: a seal continues one that the stage has
file: node/state/src/state/transfers/standby.rs
find: "request.continues.unwrap_or(new.round) <= old.round"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-seal-hides-later-changes
proves: a stage with a later round is not sealed at an earlier one
file: node/state/src/state/transfers/standby.rs
find: "new.round >= standby.round"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-seal-misses-a-lost-load
proves: a seal needs all entries of its round
file: node/state/src/state/transfers/standby.rs
find: "standby.entries_in(new.round) >= request.entries"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-late-load-takes-a-standby-back
proves: a sealed stage refuses an earlier round
file: node/state/src/state/transfers/stages.rs
find: "round < standby.round"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: an-older-stage-replaces-a-newer-one
proves: a second stage never takes a tenant back in time
file: node/state/src/state/transfers/standby.rs
find: "point_ms > request.seal.point_ms"
replace: "point_ms == u64::MAX"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-member-commits-an-incomplete-stage-silently
proves: an incomplete stage needs a warning
file: node/state/src/state/transfers/standby.rs
find: "!standby.is_complete() && warning.is_empty()"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-promotion-precedes-its-recovery-point
proves: no expired record returns on a standby whose clock is behind
file: node/state/src/state/transfers/standby.rs
find: "batch.tables.clock_ms < seal.point_ms"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-promotion-omits-range-deletes
proves: records that the primary had hidden stay deleted
file: node/state/src/state/transfers/standby.rs
find: "batch.put_range(storage_id, pending);"
replace: "drop(pending);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-promotion-omits-the-revision-gap
proves: a promoted tenant reuses no revision of the primary
file: node/state/src/state/transfers/standby.rs
find: "newest_revision: seal.newest_revision,"
replace: "newest_revision: 0,"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-promotion-fills-the-tenant-of-another-owner
proves: promoted records reach only their owner
file: node/state/src/state/transfers/standby.rs
find: "tenant.config.owner == settings.config.owner"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: a-reap-skips-a-loaded-tombstone
proves: a tombstone that is loaded during a reap stays in the index
file: node/state/src/state/view/expired.rs
find: "next_ms.min(cutoff.time_ms.saturating_add(1))"
replace: "next_ms.max(0)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::standby"]
---
name: an-unsealed-round-changes-a-stage
proves: an interrupted round leaves every collection whole
file: node/state/src/state/transfers/queue.rs
find: "if !queue.has_sealed_load() {"
replace: "if queue.first == queue.end {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::queue"]
---
name: a-half-applied-round-is-committed
proves: a commit has all loads of the sealed round
file: node/state/src/state/transfers/standby.rs
find: "standby.has_sealed_load() ||"
replace: "false ||"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::queue"]
---
name: a-stage-with-half-a-round-counts-as-atomic
proves: a round that began below feature level 9 keeps its warning
file: node/state/src/state/transfers/queue.rs
find: "&& was_complete &&"
replace: "&& (was_complete || true) &&"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::queue"]
---
name: rounds-are-queued-below-their-level
proves: members of release 0.5.0 compute the same rows
file: node/state/src/state/transfers/queue.rs
find: "level >= Level::QUEUED_ROUNDS"
replace: "level >= Level(8)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "state::tests::transfers::queue"]
