//! Starts and ends the early paging of a tenant's medium collections. `state::paging` has the rules.

use kvfleet_api::Code;
use tokio::time::Instant;

use crate::{
    app::{failure, service::App},
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{Command, PagingEvent, Response, TenantId, View},
};

impl App {
    /// Starts early paging for the tenant with this storage id, unless its feed has a reader.
    pub async fn start_early_paging(&self, tenant: TenantId, deadline: Instant) -> Result<(), Failure> {
        self.propose_paging(tenant, PagingEvent::Rewritten, deadline).await
    }

    /// Whether the log lacks a recent read of the feed of the tenant with this storage id.
    pub(in crate::app) fn needs_feed_read_recorded(&self, tenant: TenantId) -> bool {
        needs_read_recorded(&self.views.peek(), tenant, self.now_ms())
    }

    /// Ends and prevents early paging. Returns once this member has applied that.
    pub(in crate::app) async fn record_feed_read(&self, tenant: TenantId, deadline: Instant) -> Result<(), Failure> {
        self.propose_paging(tenant, PagingEvent::FeedRead, deadline).await?;
        if !self.needs_feed_read_recorded(tenant) {
            return Ok(());
        }

        let is_applied = |view: &View| !needs_read_recorded(view, tenant, self.now_ms());
        let view = self.views.wait_until(is_applied, deadline).await;
        view.map(drop)
            .ok_or_else(|| Failure::new(Code::TooStale, "this member has not applied the entry yet"))
    }

    async fn propose_paging(&self, tenant: TenantId, event: PagingEvent, deadline: Instant) -> Result<(), Failure> {
        let command = Command::Paging { tenant, event };
        match self.group.propose_with_cost(command, ForwardCost::part(0), deadline).await? {
            Response::Refused(refusal) => Err(failure::refusal(refusal)),
            _ => Ok(()),
        }
    }
}

fn needs_read_recorded(view: &View, tenant: TenantId, now_ms: u64) -> bool {
    view.tenant_by_id(tenant)
        .is_some_and(|tenant| tenant.paging.needs_read_recorded(now_ms))
}
