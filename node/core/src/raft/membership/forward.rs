//! Routes a membership change from any member to the leader, with retries until the deadline.

use std::sync::Arc;

use tokio::time::Instant;

use super::runner::ChangeRunner;
use crate::{
    peer::{Lane, RpcMethod},
    raft::{
        core::leader::{wait_for_change, wait_until},
        engine::encoding::{ChangeResponse, MemberChange, MembershipRequest, RpcBody},
        error::MembershipError,
    },
};

impl ChangeRunner {
    pub(crate) async fn change_members(self: &Arc<Self>, change: MemberChange, deadline: Instant) -> Result<(), MembershipError> {
        let mut leadership = self.core.leadership.subscribe();
        loop {
            if self.core.is_draining() {
                return Err(MembershipError::Draining);
            }
            if let Some(reason) = self.core.failure.borrow().as_ref() {
                return Err(MembershipError::Failed(reason.clone()));
            }
            let current = *leadership.borrow_and_update();
            let attempt = match current.leader {
                Some(_) if current.is_leader => self.change_as_leader(&change, current, deadline).await,
                Some(leader) if leader != self.core.settings.id => self.forward_change(&change, leader, deadline).await,
                Some(_) | None => ChangeResponse::Retry,
            };
            if let ChangeResponse::Done(response) = attempt {
                return response;
            }
            if !wait_for_change(&mut leadership, deadline).await {
                return Err(MembershipError::NoLeader);
            }
        }
    }

    /// Handles a change forwarded by another member, if this one is the leader.
    pub(crate) async fn change_forwarded(self: &Arc<Self>, change: MemberChange, deadline: Instant) -> ChangeResponse {
        let current = *self.core.leadership.borrow();
        if self.core.is_draining() || !current.is_leader {
            return ChangeResponse::Retry;
        }
        self.change_as_leader(&change, current, deadline).await
    }

    /// Changes are idempotent, so a request without a response is simply retried.
    async fn forward_change(&self, change: &MemberChange, leader: u64, deadline: Instant) -> ChangeResponse {
        let Some(peer) = self.core.address_of(leader) else {
            return ChangeResponse::Retry;
        };
        // Leave time for the leader's progress report to arrive before the deadline.
        let timeout = deadline.saturating_duration_since(Instant::now()) * 9 / 10;
        let request = MembershipRequest::Change {
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            change: change.clone(),
        };
        let mut leadership = self.core.leadership.subscribe();
        let response = tokio::select! {
            biased;
            response = self.core.transport.call(&peer, Lane::Calls, RpcMethod::Membership, request.encode(), deadline) => response,
            () = wait_until(&mut leadership, |latest| latest.leader != Some(leader)) => return ChangeResponse::Retry,
        };
        match response.map(ChangeResponse::decode) {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => ChangeResponse::Done(Err(MembershipError::Failed(format!(
                "cannot decode the leader's response: {error}"
            )))),
            Err(_) => ChangeResponse::Retry,
        }
    }
}
