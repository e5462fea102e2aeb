//! Tenants that are caches. In: a write that their quota may have no room for. Out: what became of it, with the records that may go for it.
//! Absent: which records go (`raft` asks the leader), and their removal (`state`).
//!
//! They go in the write itself, so a write that is refused, or never proposed, has removed nothing. It takes the records along when this
//! member's view has no room for it, and otherwise when it was refused: while there is room the leader is not asked.

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{failure, many::Outcome, read::Counts, shared::App, write::ATTEMPTS};
use crate::{
    protocol::problem::Failure,
    state::{Operation, Refusal, Room, Tenant, Write},
};

/// How much more is asked for when it was too little.
const MORE: u64 = 4;

impl App {
    /// Does a write, and lets records go for it.
    pub(super) async fn write_evicting(
        &self,
        mut counts: Counts,
        tenant: &Tenant,
        (mut write, bytes): (Write, u64),
        deadline: Instant,
    ) -> Result<Outcome, Failure> {
        let records = write.all_operations().filter(|operation| Operation::grows(operation)).count() as u64;
        if records == 0 {
            return self.propose_many(counts, write, deadline).await;
        }
        let mut room = Room { records, bytes };
        if !write.all_or_nothing && write.operations.len() > 1 {
            // What was done in part is not proposed again: so it must be enough even if others write meanwhile.
            room = more(room);
        }
        // What has expired goes first.
        if self.waits_for_sweep(tenant, bytes) {
            self.make_room(tenant, bytes, deadline).await?;
        }
        // What the leader has said last, unless that nothing need go: others may have made room and taken it since.
        let mut said = None;
        if self.views.latest().lacks(tenant.id, room) != Room::default() {
            write.victims = self.victims(tenant, room, &write, deadline).await?;
            said = Some(write.victims.clone()).filter(|victims| !victims.is_empty());
        }
        for _ in 0..ATTEMPTS {
            let outcome = self.propose_many(counts, write.clone(), deadline).await?;
            counts = Counts::Part;
            if !outcome.is_refused_for(Refusal::is_quota) {
                return Ok(outcome);
            }
            if outcome.is_refused_for(Refusal::waits_for_sweep) {
                self.make_room(tenant, bytes, deadline).await?;
            }
            room = more(room);
            let victims = self.victims(tenant, room, &write, deadline).await?;
            if said.as_ref() == Some(&victims) {
                return Ok(outcome);
            }
            said = Some(victims.clone());
            write.victims = victims;
        }
        let detail = "others took the room that was made in the cache, each time; try again";
        Err(failure::untouched(Failure::new(Code::Overloaded, detail)))
    }

    fn waits_for_sweep(&self, tenant: &Tenant, bytes: u64) -> bool {
        let has_room = self.views.latest().has_room(tenant, bytes);
        has_room.is_err_and(|refusal| refusal.waits_for_sweep())
    }

    async fn victims(&self, tenant: &Tenant, room: Room, write: &Write, deadline: Instant) -> Result<Vec<String>, Failure> {
        let own = write.keys().map(str::to_owned).collect();
        let victims = self.group.victims(tenant.id, room, own, deadline).await;
        victims.map_err(|error| failure::untouched(error.into()))
    }
}

fn more(Room { records, bytes }: Room) -> Room {
    Room {
        records: records.saturating_mul(MORE),
        bytes: bytes.saturating_mul(MORE),
    }
}
