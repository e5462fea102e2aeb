//! `App`, the state shared by all requests on the data port: the group, its views, and the resources that tenants share.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{blocking::ReadPools, collections::page_debt::PageDebts, memory, principal::Principal, reclaim::sweep::Sweeper};
use crate::{
    auth::Authenticator,
    changefeed::Feeds,
    limits::{
        fair_share::SharePool,
        rate::{RateExceeded, RateScope, RateStatus},
        scheduler::Work,
    },
    protocol::problem::Failure,
    raft::Group,
    state::{TenantId, View, Views},
};

/// Entry point for the requests of the data port. Cheap to clone.
#[derive(Clone)]
pub struct App {
    pub(super) group: Group,
    pub(super) views: Views,
    pub(super) feeds: Feeds,
    /// Memory for the large bodies and responses of all tenants.
    pub(super) memory: Arc<SharePool>,
    /// Slots for requests that wait for their client or for a revision.
    pub(super) waiting: Arc<SharePool>,
    pub(super) pools: Arc<ReadPools>,
    pub(super) sweeper: Arc<Sweeper>,
    pub(super) page_debts: Arc<PageDebts>,
    /// Provides the number of shards, which is 1 without it.
    pub(super) access: Option<Authenticator>,
}

impl App {
    /// Creates the service for `group`. Its read queues run on the current runtime.
    pub fn new(group: Group, views: Views, feeds: Feeds) -> Self {
        let group = group.with_read_queues();
        let pools = Arc::new(ReadPools::new());
        group.serve_history(feeds.clone());
        App {
            sweeper: Arc::new(Sweeper::new(group.clone(), Arc::clone(&pools))),
            page_debts: Arc::new(PageDebts::new(group.clone(), views.clone(), Arc::clone(&pools))),
            group,
            views,
            feeds,
            memory: memory::memory_pool(),
            waiting: memory::wait_pool(),
            pools,
            access: None,
        }
    }

    /// Follows the number of shards in `access.json`.
    #[must_use]
    pub fn with_access(self, access: Authenticator) -> Self {
        App {
            access: Some(access),
            ..self
        }
    }

    #[cfg(test)]
    pub(crate) fn with_feeds(self, feeds: Feeds) -> Self {
        App { feeds, ..self }
    }

    pub fn views(&self) -> &Views {
        &self.views
    }

    /// Whether requests should be sent to this member.
    pub fn is_ready(&self) -> bool {
        self.group.readiness().is_ok()
    }

    /// Returns the view of the last applied entry.
    pub fn latest_view(&self) -> Arc<View> {
        self.views.latest()
    }

    /// Returns this member's estimate of the shard's time, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.group.now_ms()
    }

    /// Starts scheduling the request for which `principal` was created.
    pub fn begin_request(&self, principal: &Principal) -> Work {
        self.group
            .scheduler()
            .begin(principal.initial().storage_id, principal.initial().weight)
    }

    /// Starts scheduling work of a principal that outlives a request.
    pub fn begin_work(&self, principal: &Principal) -> Work {
        self.begin_tenant_work(principal.claimed_id())
    }

    /// Returns the tenant's remaining rate on this member, or `None` if no rate limit applies.
    pub fn rate_status(&self, tenant: TenantId, scope: RateScope) -> Option<RateStatus> {
        let view = self.views.peek();
        let limit = view.rate_limit(tenant)?;
        Some(self.group.rates().status(tenant, limit, scope))
    }

    /// Counts one request against the tenant's rate limit, if it has one.
    pub fn try_acquire_rate(&self, tenant: TenantId, scope: RateScope) -> Result<(), RateExceeded> {
        let view = self.views.peek();
        let limit = view.rate_limit(tenant);
        limit.map_or(Ok(()), |limit| self.group.rates().try_acquire(tenant, limit, scope))
    }

    /// Charges the bytes of a request and its response to the tenant.
    pub fn charge_bytes(&self, tenant: TenantId, scope: RateScope, received: u64, sent: u64) {
        self.group.charge_bytes(tenant, scope, received, sent);
    }

    /// Returns the deadline for a request that arrives now, from the requested timeout or the cluster's default.
    ///
    /// # Errors
    /// `invalid-parameter` if the timeout exceeds the cluster's maximum. It is never clamped.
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
