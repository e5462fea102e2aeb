//! What every call of the data port works with: the group, its views, and what tenants share of this member.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{blocking::Lanes, memory, sweep::Sweeps};
use crate::{
    changefeed::Feeds,
    limits::{
        fair_share::Shares,
        rate::{Over, Standing, Way},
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
    pub(super) memory: Arc<Shares>,
    /// For requests that wait for their clients, or for a revision.
    pub(super) waiting: Arc<Shares>,
    pub(super) lanes: Arc<Lanes>,
    pub(super) sweeps: Arc<Sweeps>,
}

impl App {
    /// Serves the tenants of this group, on the runtime that this is called in.
    pub fn new(group: Group, views: Views, feeds: Feeds) -> Self {
        let (group, lanes) = (group.for_readers_here(), Arc::new(Lanes::new()));
        group.tell_others_of(feeds.clone());
        App {
            sweeps: Arc::new(Sweeps::new(group.clone(), Arc::clone(&lanes))),
            group,
            views,
            feeds,
            memory: memory::whole(),
            waiting: memory::waiting(),
            lanes,
        }
    }

    /// The same member with another history.
    #[cfg(test)]
    pub(crate) fn fed_by(self, feeds: Feeds) -> Self {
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
    pub fn latest(&self) -> Arc<View> {
        self.views.latest()
    }

    /// The shard's time as far as this member knows it, Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.group.now_ms()
    }

    /// What a tenant may send by this member now; none where nothing is counted.
    pub fn standing(&self, tenant: TenantId, way: Way) -> Option<Standing> {
        let view = self.views.peek();
        let limit = view.rate_limit(tenant)?;
        Some(self.group.rates().standing(tenant, limit, way))
    }

    /// Counts a request of a tenant, where requests are counted.
    pub(super) fn take(&self, tenant: TenantId, way: Way) -> Result<(), Over> {
        let view = self.views.peek();
        let limit = view.rate_limit(tenant);
        limit.map_or(Ok(()), |limit| self.group.rates().take(tenant, limit, way))
    }

    /// Counts the bytes of a request that has been answered.
    pub fn spend(&self, tenant: TenantId, way: Way, received: u64, sent: u64) {
        self.group.spend(tenant, way, received, sent);
    }

    /// When a request that comes now must be answered: after `wanted`, or after the cluster's default.
    ///
    /// # Errors
    /// `invalid-parameter` above the cluster's longest timeout: a limit is never clamped.
    pub fn deadline(&self, wanted: Option<Duration>) -> Result<Instant, Failure> {
        let view = self.views.peek();
        let settings = view.settings();
        let longest = Duration::from_millis(settings.max_request_timeout_ms);
        let patience = match wanted {
            None => Duration::from_millis(settings.request_timeout_ms),
            Some(wanted) if wanted <= longest => wanted,
            Some(_) => {
                let detail = format!("KV-Timeout may be at most {} ms here", settings.max_request_timeout_ms);
                let refusal = Failure::new(Code::InvalidParameter, detail).pointer("KV-Timeout");
                return Err(refusal.limit(settings.max_request_timeout_ms));
            }
        };
        Ok(Instant::now() + patience)
    }
}
