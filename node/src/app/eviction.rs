//! Writes to cache tenants, which evict records when their quota is full. The leader chooses the victims (`raft`), and `state` removes
//! them.
//!
//! The victims are part of the write, so a write that is rejected or never proposed evicts nothing. They are requested when this member's
//! view shows too little free capacity, or after the write was rejected. While the write fits, the leader is not consulted.

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{failure, operations::WriteOutcome, read::CountAs, service::App, write::MAX_ATTEMPTS};
use crate::{
    protocol::problem::Failure,
    state::{Capacity, Operation, Refusal, Tenant, Write},
};

/// Factor by which the capacity to free grows after it proved too small.
const GROWTH_FACTOR: u64 = 4;

impl App {
    /// Proposes a write, evicting records as needed.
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
            // A partly applied write is never proposed again, so free enough to allow for concurrent writes.
            needed = grow(needed);
        }
        // Remove expired records before evicting live ones.
        if self.needs_sweep(tenant, bytes) {
            self.sweep_for_quota(tenant, bytes, deadline).await?;
        }
        // The leader's last list of victims. An initial empty list is ignored: other writes may have freed capacity and used it since.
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
        let detail = "concurrent writes used the space that was freed in the cache on every attempt; try again";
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
