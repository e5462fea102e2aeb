name: a-rewrite-needs-no-space
fails_with: 'timed out: through'
proves: a write that adds no data cannot fill the disk
file: node/core/src/raft/leadership/disk_demand.rs
find: "has_large_value || bytes > SMALL_CHANGE_BYTES"
replace: "has_large_value && bytes == 0"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::write_that_replaces_data']
---
name: a-long-write-begins-without-space
fails_with: the long write may begin
proves: a long write begins only if its journal and its rows fit
file: node/core/src/raft/leadership/disk_demand.rs
find: "2 * bytes + (COPIES * bytes)"
replace: "(COPIES * bytes)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::sealed_long_write']
---
name: others-take-the-space-of-a-sealed-write
proves: a sealed write can always be applied
file: node/core/src/raft/leadership/leader_health.rs
find: ".saturating_sub(pending)"
replace: ".saturating_sub(pending.min(0))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::sealed_long_write']
---
name: a-leader-with-a-full-disk-keeps-leading
fails_with: 'timed out'
proves: one full disk does not stop the deletions of a shard at its reserve
file: node/core/src/raft/leadership/leader_health.rs
find: "self.quorum_usable(Some(self.core.settings.id)) > 0"
replace: "self.quorum_usable(Some(self.core.settings.id)) == u64::MAX - 7"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::leader_with_a_full_disk']
---
name: a-restore-ignores-a-sealed-write
proves: a restore without consent never removes a committed write
file: node/state/src/state/transfers/commit.rs
find: "write.tenant == tenant && write.is_sealed()"
replace: "write.tenant != tenant && write.is_sealed()"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'transfers::commit::sealed_long_write']
---
name: a-rewrite-is-stored-once
fails_with: 'timed out: through'
proves: the copies of a write in the log, the journal and the history cannot fill the disk
file: node/core/src/raft/leadership/leader_health.rs
find: "if COPIES * bytes > usable {"
replace: "if bytes > usable {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::write_that_replaces_data']
---
name: a-new-leader-writes-into-the-reserve
fails_with: used the reserve
proves: a member at its reserve adds no data, also right after its start
file: node/core/src/raft/leadership/leader_health.rs
find: "grows && free == 0"
replace: "grows && free == 7"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::leader_without_space_adds']
---
name: a-leader-without-a-successor-stops-looking
fails_with: applies only after a transfer
proves: an unfit leader hands over soon after a successor has become available
file: node/core/src/raft/leadership/leader_health.rs
find: "&& self.can_yield(unfit)"
replace: "&& (self.can_yield(unfit) || { delay.record_success(); false })"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'disk_faults::skewed_leader_transfers_when']
