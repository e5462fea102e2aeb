name: a-frozen-tenant-accepts-writes
proves: no write follows the last increment
file: node/state/src/state/tables.rs
find: "Some(tenant) if tenant.refuses_changes(self.clock_ms) =>"
replace: "Some(tenant) if tenant.left_for().is_some() =>"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, freeze_refuses]
---
name: a-tenant-leaves-after-its-freeze
proves: a tenant leaves only under the freeze that was copied
file: node/state/src/state/tenants.rs
find: "last.id == freeze) && self.refuses_changes(now_ms)"
replace: "last.id == freeze) && now_ms > 0"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, freeze_refuses]
---
name: a-freeze-ignores-a-range-delete
proves: hidden records do not return on the target
file: node/state/src/state/transfers/moves.rs
find: "if !batch.tables.ranges.of(tenant.id).is_empty()"
replace: "if batch.tables.ranges.of(tenant.id).len() > 1"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, freeze_needs]
---
name: a-served-tenant-is-finished
proves: the only copy is never deleted
file: node/state/src/state/transfers/moves.rs
find: "(MoveStep::Finish, Some(_))"
replace: "(MoveStep::Finish, _)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, cancelled_move]
---
name: a-move-is-cancelled-after-the-leave
proves: two shards never serve one tenant
file: node/state/src/state/transfers/moves.rs
find: "(MoveStep::Cancel, None)"
replace: "(MoveStep::Cancel, _)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, only_goes_forward]
---
name: a-sealed-stage-times-out
proves: only its move drops a sealed stage
file: node/state/src/state/transfers/table.rs
find: "incoming.seal.is_some()"
replace: "incoming.round == 0"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, only_goes_forward]
---
name: an-older-seal-is-committed
proves: the target has the state in which the tenant left
file: node/state/src/state/transfers/moves.rs
find: "seal.freeze == left.freeze"
replace: "seal.freeze <= left.freeze"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, commit_needs_the_last]
---
name: a-move-commits-early
proves: no expired record returns on the target
file: node/state/src/state/transfers/moves.rs
find: "batch.tables.clock_ms < left.at_ms"
replace: "batch.tables.clock_ms == 0"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, commit_needs_the_last]
---
name: a-delayed-load-is-applied
proves: an earlier increment cannot undo a later one
file: node/state/src/state/transfers/stages.rs
find: "round < incoming.round"
replace: "round + 1 < incoming.round"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, later_round]
---
name: a-pass-spans-the-freeze
proves: every idempotency record moves
file: node/state/src/state/view/carried.rs
find: "pass.freeze == freeze && pass.start"
replace: "pass.start"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, passes_carry]
---
name: accounts-of-an-earlier-freeze-remain
proves: a deleted user does not return
file: node/state/src/state/transfers/moves.rs
find: "if rows.starts_accounts {"
replace: "if false {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, accounts_are_those]
---
name: a-stage-with-a-gap-is-sealed
proves: a sealed stage has every load
file: node/state/src/state/transfers/moves.rs
find: "number, 1)?"
replace: "number, 2)?"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, stage_that_lacks]
---
name: a-finished-move-is-forgotten
proves: an agent can tell a missed move from a deletion
file: node/state/src/state/transfers/moves.rs
find: ">= Level::FINISHED_MOVES"
replace: "> Level::FINISHED_MOVES"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, finished_move_is]
---
name: a-move-omits-the-last-idempotency-records
proves: a request that is retried across a move applies once
file: node/state/src/state/view/carried.rs
find: "if !page.pass.is_in_accounts && self"
replace: "if freeze.is_none() && !page.pass.is_in_accounts && self"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "moves::passes_carry_exactly"]
