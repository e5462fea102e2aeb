//! Makes a tenant that adds pages reap its unowned ones first.
//!
//! Deleting a collection frees its quota at once. A tenant that keeps filling and deleting collections would otherwise outrun the
//! background reaping, and fill the disk.

use std::{collections::HashMap, sync::Arc};

use tokio::time::Instant;

use crate::{
    app::{
        blocking::{ReadPools, blocking},
        failure,
    },
    locked::Locked,
    protocol::problem::Failure,
    raft::{ForwardCost, Group},
    state::{Command, Operation, Response, TenantId, Views, WorkLimit, Write},
};

/// One page is reaped for this many added bytes. A sorted set with half-full pages adds one that often.
const BYTES_PER_PAGE: u64 = 256;
/// A smaller debt is not worth a log entry.
const MIN_DEBT_BYTES: u64 = WorkLimit::STEP.rows as u64 * BYTES_PER_PAGE;

/// Returns the bytes that a write may add to paged collections.
pub(in crate::app) fn added_bytes(write: &Write) -> u64 {
    let added = |operation: &Operation| match operation {
        Operation::PutPaged(put) if put.paged.id == 0 => put.paged.bytes,
        Operation::PutPaged(put) => put.growth,
        Operation::Push(push) => push.values.len() as u64,
        _ => 0,
    };
    write.all_operations().map(added).sum()
}

pub(in crate::app) struct PageDebts {
    group: Group,
    views: Views,
    pools: Arc<ReadPools>,
    /// The added bytes for which each tenant has not reaped pages yet. Has only tenants with unowned pages.
    debts: Locked<HashMap<TenantId, u64>>,
}

impl PageDebts {
    pub(in crate::app) fn new(group: Group, views: Views, pools: Arc<ReadPools>) -> Self {
        let debts = Locked::default();
        PageDebts {
            group,
            views,
            pools,
            debts,
        }
    }

    /// Takes at most half of the time until `deadline`. The next write pays the rest of the debt.
    pub(in crate::app) async fn pay(&self, tenant: TenantId, added_bytes: u64, deadline: Instant) {
        let deadline = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        let mut debt = self.change(tenant, added_bytes.cast_signed());
        while debt >= MIN_DEBT_BYTES && Instant::now() < deadline {
            // The write reports a failure that lasts.
            let Ok(removed) = self.reap_pages(tenant, deadline).await else {
                return;
            };
            debt = self.change(tenant, -(u64::from(removed.max(1)) * BYTES_PER_PAGE).cast_signed());
        }
    }

    /// Returns the new debt.
    fn change(&self, tenant: TenantId, bytes: i64) -> u64 {
        let view = self.views.peek();
        let mut debts = self.debts.lock();
        let debt = debts.entry(tenant).or_default();
        *debt = debt.saturating_add_signed(bytes);
        debts.retain(|tenant, _| view.has_pages_to_reap(*tenant));
        debts.get(&tenant).copied().unwrap_or(0)
    }

    async fn reap_pages(&self, tenant: TenantId, deadline: Instant) -> Result<u32, Failure> {
        let view = self.views.latest();
        let limit = self.group.scheduler().reaping_step();
        let sets = blocking(&self.pools.points, tenant, deadline, move || view.unowned_pages(tenant, limit)).await?;
        match self
            .group
            .propose_with_cost(Command::ReapPages { tenant, sets }, ForwardCost::part(0), deadline)
            .await?
        {
            Response::Swept { removed, .. } => Ok(removed),
            other => Err(failure::unexpected_response(&other)),
        }
    }
}
