//! Tenants that are caches. In: a write that their quota may have no room for. Out: what became of it, with the records that may go for it.
//! Absent: which records go (`raft` asks the leader), and their removal (`state`).
//!
//! They go in the write itself, so a write that is refused, or never proposed, has removed nothing. It takes the records along when this
//! member's view has no room for it, and otherwise when it was refused: while there is room the leader is not asked.

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{failure, operations::WriteOutcome, read::CountAs, service::App, write::MAX_ATTEMPTS};
use crate::{
    protocol::problem::Failure,
    state::{Capacity, Operation, Refusal, Tenant, Write},
};

/// How much more is asked for when it was too little.
const GROWTH_FACTOR: u64 = 4;

impl App {
    /// Does a write, and lets records go for it.
    pub(super) async fn write_evicting(
        &self,
        mut count_as: CountAs,
        tenant: &Tenant,
        (mut write, bytes): (Write, u64),
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        let records = write.all_operations().filter(|operation| Operation::may_grow(operation)).count() as u64;
        if records == 0 {
            return self.propose_write(count_as, write, deadline).await;
        }
        let mut needed = Capacity { records, bytes };
        if !write.all_or_nothing && write.operations.len() > 1 {
            // What was done in part is not proposed again: so it must be enough even if others write meanwhile.
            needed = grow(needed);
        }
        // What has expired goes first.
        if self.needs_sweep(tenant, bytes) {
            self.sweep_for_quota(tenant, bytes, deadline).await?;
        }
        // What the leader has said last, unless that nothing need go: others may have made room and taken it since.
        let mut last_victims = None;
        if self.views.latest().shortfall(tenant.id, needed) != Capacity::default() {
            write.victims = self.victims(tenant, needed, &write, deadline).await?;
            last_victims = Some(write.victims.clone()).filter(|victims| !victims.is_empty());
        }
        for _ in 0..MAX_ATTEMPTS {
            let outcome = self.propose_write(count_as, write.clone(), deadline).await?;
            count_as = CountAs::Part;
            if !outcome.is_refused_for(Refusal::is_quota) {
                return Ok(outcome);
            }
            if outcome.is_refused_for(Refusal::waits_for_sweep) {
                self.sweep_for_quota(tenant, bytes, deadline).await?;
            }
            needed = grow(needed);
            let victims = self.victims(tenant, needed, &write, deadline).await?;
            if last_victims.as_ref() == Some(&victims) {
                return Ok(outcome);
            }
            last_victims = Some(victims.clone());
            write.victims = victims;
        }
        let detail = "others took the room that was made in the cache, each time; try again";
        Err(failure::not_applied(Failure::new(Code::Overloaded, detail)))
    }

    fn needs_sweep(&self, tenant: &Tenant, bytes: u64) -> bool {
        let quota = self.views.latest().check_quota(tenant, bytes);
        quota.is_err_and(|refusal| refusal.waits_for_sweep())
    }

    async fn victims(&self, tenant: &Tenant, needed: Capacity, write: &Write, deadline: Instant) -> Result<Vec<String>, Failure> {
        let written_keys = write.keys().map(str::to_owned).collect();
        let victims = self.group.victims(tenant.id, needed, written_keys, deadline).await;
        victims.map_err(|error| failure::not_applied(error.into()))
    }
}

fn grow(Capacity { records, bytes }: Capacity) -> Capacity {
    Capacity {
        records: records.saturating_mul(GROWTH_FACTOR),
        bytes: bytes.saturating_mul(GROWTH_FACTOR),
    }
}
