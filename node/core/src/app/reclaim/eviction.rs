//! Writes to cache tenants, which evict records when their quota is full. The leader chooses the victims (`raft`), and `state` removes
//! them.
//!
//! The victims are part of the write, so a write that is rejected or never proposed evicts nothing. They are requested when this member's
//! view shows too little free capacity, or after the write was rejected. While the write fits, the leader is not consulted.

use tokio::time::Instant;

use crate::{
    app::{failure, service::App},
    protocol::problem::Failure,
    state::{Capacity, Operation, Tenant, Write},
};

/// Factor by which the capacity to free grows after it proved too small.
const GROWTH_FACTOR: u64 = 4;

/// The records to evict for one write.
pub(in crate::app) struct Eviction<'a> {
    write: &'a Write,
    needed: Capacity,
    /// The leader's last list.
    pub(in crate::app) victims: Option<Vec<String>>,
}

impl App {
    /// Chooses the first victims for a write that needs `bytes`. Returns `None` if the write cannot add data. The write is all
    /// or a slice of `whole`, whose keys are never chosen.
    pub(in crate::app) async fn plan_eviction<'a>(
        &self,
        tenant: &Tenant,
        write: &Write,
        whole: &'a Write,
        bytes: u64,
        deadline: Instant,
    ) -> Result<Option<Eviction<'a>>, Failure> {
        let records = write.all_operations().filter(|operation| Operation::may_grow(operation)).count() as u64;
        if !write.may_grow() {
            return Ok(None);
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
        let mut eviction = Eviction {
            write: whole,
            needed,
            victims: None,
        };
        if self.views.latest().shortfall(tenant.id, needed) != Capacity::default() {
            // An initial empty list is ignored: other writes may free capacity and use it before the next list is requested.
            eviction.victims = Some(self.victims(&eviction, deadline).await?).filter(|victims| !victims.is_empty());
        }
        Ok(Some(eviction))
    }

    /// Requests victims for more capacity. Returns false if the leader names the same ones again.
    pub(in crate::app) async fn evict_more(&self, eviction: &mut Eviction<'_>, deadline: Instant) -> Result<bool, Failure> {
        eviction.needed = grow(eviction.needed);
        let victims = self.victims(eviction, deadline).await?;
        let previous = eviction.victims.replace(victims);
        Ok(previous != eviction.victims)
    }

    async fn victims(&self, eviction: &Eviction<'_>, deadline: Instant) -> Result<Vec<String>, Failure> {
        let written_keys = eviction.write.keys().map(str::to_owned).collect();
        let victims = self
            .group
            .victims(eviction.write.tenant, eviction.needed, written_keys, deadline)
            .await;
        victims.map_err(|error| failure::not_applied(error.into()))
    }
}

fn grow(Capacity { records, bytes }: Capacity) -> Capacity {
    Capacity {
        records: records.saturating_mul(GROWTH_FACTOR),
        bytes: bytes.saturating_mul(GROWTH_FACTOR),
    }
}
