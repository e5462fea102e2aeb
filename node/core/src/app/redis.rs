//! The operations of the Redis port, which computes its writes from a view and authorises each key as it goes.

use tokio::time::Instant;

use super::{blocking::blocking, propose::WriteOutcome, service::App};
use crate::{
    protocol::problem::Failure,
    raft::{ForwardCost, Group},
    state::{KeyWatch, Operation, Tenant, TenantId, Write},
    storage::StoreError,
};

impl App {
    pub fn group(&self) -> &Group {
        &self.group
    }

    pub fn watch_key(&self, tenant: TenantId, key: &str) -> KeyWatch {
        self.views.watch_key(tenant, key)
    }

    /// Executes a write that combines the commands of several principals. Each has been admitted and counted. Fails like [`App::put`].
    pub async fn commit(&self, tenant: &Tenant, write: &Write, deadline: Instant) -> Result<WriteOutcome, Failure> {
        if let Some(Operation::Put(first)) = write.operations.first()
            && !tenant.config.limits.evicts()
            && self.views.peek().check_quota(tenant, first.charge()).is_err()
        {
            Box::pin(self.check_quota(tenant, first, deadline)).await?;
        }
        let cost = ForwardCost::part(write.operations.iter().map(Operation::charge).sum());
        self.execute(cost, tenant, write, write, deadline).await
    }

    /// Runs a short read of a view on a blocking thread.
    pub async fn read_blocking<T: Send + 'static>(
        &self,
        tenant: TenantId,
        read: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Failure> {
        blocking(&self.pools.points, tenant, self.deadline(None)?, read).await
    }
}
