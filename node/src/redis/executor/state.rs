//! The memory and the threads with which a tenant's commands run, in rounds and in reads beside them.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use kvfleet_api::Code;
use kvfleet_node_core::{
    app::{self, App},
    limits::{
        fair_share::{Share, SharePool},
        scheduler,
    },
    protocol::problem::Failure,
    raft::ReadPoint,
};
use kvfleet_node_state::state::{Refusal, TenantId};
use kvfleet_sync::locked::Locked;
use tokio::time::Instant;

use super::{
    cursors::Cursors,
    draining::QueueHistory,
    info::ServerInfo,
    overlay::{Overlay, Place, ValueCache},
    shared::TenantShared,
};
use crate::lua::Sandboxes;
use crate::redis::scripting::scripts::Scripts;
use crate::redis::watches::Watches;

/// The resources that the tenants of a member share.
#[derive(Clone)]
pub(crate) struct RoundPools {
    pub(crate) threads: Arc<SharePool>,
    /// The threads of reads. They are separate, so that many readers cannot delay a round.
    pub(crate) readers: Arc<SharePool>,
    pub(crate) memory: Arc<SharePool>,
    /// The memory of unread keyspace notifications. It is separate, so that a slow subscriber cannot fail a write.
    pub(crate) events: Arc<SharePool>,
}

/// A change of leader loses it. Reads lock only `values` and `cursors`, which nothing holds for long.
pub(crate) struct TenantState {
    pub(crate) app: App,
    /// The permanent id.
    pub(crate) tenant: TenantId,
    pub(crate) pools: RoundPools,
    /// `None` if scripts are disabled.
    pub(crate) sandboxes: Option<Arc<Sandboxes>>,
    /// Size in bytes above which a hash, set or sorted set is paged. `overlay::paging` has the default.
    pub(crate) page_above: Option<u64>,
    /// Patterns of the keys in which workers record themselves and their jobs.
    pub(crate) worker_keys: Arc<[String]>,
    pub(crate) queues: Locked<QueueHistory>,
    pub(crate) shared: Arc<TenantShared>,
    pub(crate) values: ValueCache,
    pub(crate) cursors: Locked<Cursors>,
    pub(crate) scripts: Locked<Scripts>,
    pub(crate) info: Locked<ServerInfo>,
    /// The last reply of TIME.
    pub(crate) last_clock_us: AtomicU64,
    pub(crate) watches: Locked<Watches>,
}

impl TenantState {
    pub(crate) fn last_clock_ms(&self) -> u64 {
        self.last_clock_us.load(Relaxed) / 1_000
    }

    /// Returns `None` while a long write locks the tenant.
    pub(crate) fn overlay(
        &self,
        point: &ReadPoint,
        deadline: Instant,
        place: Place,
        is_time_fixed: bool,
    ) -> Result<Option<Overlay>, Failure> {
        let view = &point.view;
        self.app.check_not_moved(view, self.tenant)?;
        let tenant = view.tenant_by_id(view.storage_id(self.tenant));
        let tenant = tenant.ok_or_else(|| app::refused(Refusal::TenantUnknown))?;
        if view.is_locked(tenant.id) {
            return Ok(None);
        }
        let mut overlay = Overlay::new(point, tenant, deadline.into_std(), place, Arc::clone(&self.pools.memory));
        if is_time_fixed {
            overlay.fix_time();
        }
        overlay.advance_time(self.last_clock_ms());
        Ok(Some(overlay))
    }

    /// Waits for one of the threads of `pool`.
    pub(crate) async fn thread(&self, pool: &Arc<SharePool>, deadline: Instant) -> Result<Share, Failure> {
        let slot = pool.acquire(self.tenant, 1, deadline).await;
        slot.map_err(|_| Failure::new(Code::Overloaded, "the member is running too many slow commands; try again"))
    }
}

/// Runs `work` where it may block.
pub(crate) async fn on_thread<T: Send + 'static>(slot: Share, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    let task = tokio::task::spawn_blocking(scheduler::charged(move || {
        let _slot = slot;
        work()
    }));
    task.await.map_err(|_| Failure::new(Code::Draining, "the member is shutting down"))
}
