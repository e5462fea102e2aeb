//! What every call of the data port works with: the group, its views, and what tenants share of this member.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{blocking::ReadPools, memory, sweep::Sweeper};
use crate::{
    changefeed::Feeds,
    limits::{
        fair_share::SharePool,
        rate::{RateExceeded, RateScope, RateStatus},
    },
    protocol::problem::Failure,
    raft::Group,
    state::{TenantId, View, Views},
};

/// The calls of the data port. A cheap handle.
#[derive(Clone)]
pub struct App {
    pub(super) group: Group,
    pub(super) views: Views,
    pub(super) feeds: Feeds,
    /// For large bodies and answers of all tenants together.
    pub(super) memory: Arc<SharePool>,
    /// For requests that wait for their clients, or for a revision.
    pub(super) waiting: Arc<SharePool>,
    pub(super) pools: Arc<ReadPools>,
    pub(super) sweeper: Arc<Sweeper>,
}

impl App {
    /// Serves the tenants of this group, on the runtime that this is called in.
    pub fn new(group: Group, views: Views, feeds: Feeds) -> Self {
        let (group, pools) = (group.with_read_queues(), Arc::new(ReadPools::new()));
        group.serve_history(feeds.clone());
        App {
            sweeper: Arc::new(Sweeper::new(group.clone(), Arc::clone(&pools))),
            group,
            views,
            feeds,
            memory: memory::memory_pool(),
            waiting: memory::wait_pool(),
            pools,
        }
    }

    /// The same member with another history.
    #[cfg(test)]
    pub(crate) fn with_feeds(self, feeds: Feeds) -> Self {
        App { feeds, ..self }
    }

    #[cfg(test)]
    pub(crate) fn views(&self) -> Views {
        self.views.clone()
    }

    /// Whether requests should be sent to this member.
    pub fn is_ready(&self) -> bool {
        self.group.readiness().is_ok()
    }

    /// What this member has applied last.
    pub fn latest_view(&self) -> Arc<View> {
        self.views.latest()
    }

    /// The shard's time as far as this member knows it, Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.group.now_ms()
    }

    /// What a tenant may send by this member now; none where nothing is counted.
    pub fn rate_status(&self, tenant: TenantId, scope: RateScope) -> Option<RateStatus> {
        let view = self.views.peek();
        let limit = view.rate_limit(tenant)?;
        Some(self.group.rates().status(tenant, limit, scope))
    }

    /// Counts a request of a tenant, where requests are counted.
    pub(super) fn try_acquire_rate(&self, tenant: TenantId, scope: RateScope) -> Result<(), RateExceeded> {
        let view = self.views.peek();
        let limit = view.rate_limit(tenant);
        limit.map_or(Ok(()), |limit| self.group.rates().try_acquire(tenant, limit, scope))
    }

    /// Counts the bytes of a request that has been answered.
    pub fn charge_bytes(&self, tenant: TenantId, scope: RateScope, received: u64, sent: u64) {
        self.group.charge_bytes(tenant, scope, received, sent);
    }

    /// When a request that comes now must be answered: after `wanted`, or after the cluster's default.
    ///
    /// # Errors
    /// `invalid-parameter` above the cluster's longest timeout: a limit is never clamped.
    pub fn deadline(&self, requested: Option<Duration>) -> Result<Instant, Failure> {
        let view = self.views.peek();
        let settings = view.settings();
        let max = Duration::from_millis(settings.max_request_timeout_ms);
        let timeout = match requested {
            None => Duration::from_millis(settings.request_timeout_ms),
            Some(requested) if requested <= max => requested,
            Some(_) => {
                let detail = format!("KV-Timeout may be at most {} ms here", settings.max_request_timeout_ms);
                let failure = Failure::new(Code::InvalidParameter, detail).pointer("KV-Timeout");
                return Err(failure.limit(settings.max_request_timeout_ms));
            }
        };
        Ok(Instant::now() + timeout)
    }
}
