//! The operations of the Redis port, which computes its writes from a view and authorises each key as it goes.

use kvfleet_api::tenant::DefaultConsistency;
use tokio::time::Instant;

use super::{
    long_write::is_long_write,
    staged_pages::{self, StagedWrite},
};
use crate::{
    app::{blocking::blocking, propose::WriteOutcome, service::App},
    limits::scheduler::Work,
    protocol::problem::Failure,
    raft::{Barrier, ForwardCost, LeaderLocator, ReadPoint},
    state::{Command, Exemption, Operation, Tenant, TenantId, WorkLimit, Write},
    storage::StoreError,
};

/// Whether a write needs a journal or a draft.
pub fn takes_several_entries(write: &Write) -> bool {
    write.has_changes() && (is_long_write(write) || staged_pages::is_needed(write))
}

impl App {
    /// Returns a point that includes every write that was acknowledged before this call.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<ReadPoint, Failure> {
        Ok(self.group.read_barrier(deadline).await?)
    }

    /// Like [`App::read_barrier`], at the default consistency level of the tenant with this permanent id. It may rely on the leader's
    /// lease, so use it only for commands that do nothing but read.
    pub async fn plain_read_barrier(&self, tenant: TenantId, deadline: Instant) -> Result<ReadPoint, Failure> {
        let consistency = self.views.peek().default_consistency(tenant);
        if consistency == DefaultConsistency::Leader {
            return Ok(self.group.read_barrier_for(None, Barrier::Lease, deadline).await?);
        }
        self.read_barrier(deadline).await
    }

    /// Returns a later point whose time is in the log, so that the records that have expired by then never reappear.
    pub async fn recorded_point(&self, point: ReadPoint, deadline: Instant) -> Result<ReadPoint, Failure> {
        Ok(self.group.record_time(point, deadline).await?)
    }

    /// The size at which a round ends.
    pub fn slice(&self) -> WorkLimit {
        self.group.scheduler().slice()
    }

    /// Marks a record of a cache as recently used.
    pub fn record_use(&self, tenant: TenantId, key: &str, revision: u64) {
        self.group.record_read(tenant, key, revision);
    }

    pub fn leader(&self) -> LeaderLocator<'_> {
        self.group.leader_locator()
    }

    /// Starts scheduling work for the tenant with this permanent id.
    pub fn begin_tenant_work(&self, tenant: TenantId) -> Work {
        let view = self.views.peek();
        let tenant = view.storage_id(tenant);
        self.group.scheduler().begin(tenant, view.weight(tenant))
    }

    /// Removes those of the records that have expired, in one log entry. The caller bounds their number.
    pub async fn sweep_keys(&self, tenant: TenantId, keys: Vec<String>, deadline: Instant) -> Result<(), Failure> {
        let cost = ForwardCost::part(keys.iter().map(|key| key.len() as u64).sum());
        let sweep = Command::SweepTenant {
            tenant,
            keys,
            bytes: u64::MAX,
        };
        // The state machine never refuses a sweep.
        Ok(self.group.propose_with_cost(sweep, cost, deadline).await.map(drop)?)
    }

    /// Executes a write that combines the commands of several principals. Each has been admitted and counted. Fails like [`App::put`].
    /// With a `term`, it also fails unless this member still leads in it. With `admitted_at`, the revision of the view that admitted the
    /// commands, it also fails if the tenant's access has changed since.
    pub async fn commit(
        &self,
        tenant: &Tenant,
        write: &Write,
        term: Option<u64>,
        admitted_at: Option<u64>,
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        if let Some(Operation::Put(first)) = write.operations.first()
            && write.exemption == Exemption::None
            && !tenant.config.limits.evicts()
            && self.views.peek().check_quota(tenant, first.charge()).is_err()
        {
            Box::pin(self.check_quota(tenant, first, None, deadline)).await?;
        }
        let cost = ForwardCost {
            only_in_term: term,
            admitted_at,
            ..ForwardCost::part(write.operations.iter().map(Operation::charge).sum())
        };
        if staged_pages::is_needed(write) {
            let staged = StagedWrite {
                app: self,
                tenant,
                whole: write,
                cost,
                deadline,
            };
            return Box::pin(staged.commit()).await;
        }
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
