//! Waits until every voter has applied a committed revision.
//!
//! The member that received the write queries the others directly, even as a follower: a revision means the same everywhere, and each voter
//! knows best what it has applied. An unreachable voter may be restarting, so it is retried until the deadline.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use tokio::time::Instant;

use crate::{
    peer::{Lane, RpcMethod},
    raft::{
        core::Core,
        engine::encoding::{RpcBody, WaitRequest, WaitResponse},
        error::NotFullyApplied,
    },
};

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn wait_for_all(core: &Core, revision: u64, deadline: Instant) -> Result<(), NotFullyApplied> {
    let mut reached = BTreeSet::new();
    loop {
        // Include this member even if it is not a voter. Once it has applied the write, its log has every earlier membership change, so no
        // voter of that time is missed.
        let mut voters = core.voters();
        let count = voters.len();
        voters.insert(core.settings.id);
        let missing: Vec<u64> = voters.difference(&reached).copied().collect();
        if missing.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(NotFullyApplied {
                missing: missing.len(),
                voters: count,
            });
        }
        let waits = missing
            .into_iter()
            .map(async |member| (member, wait_on(core, member, revision, deadline).await));
        let results = join_all(waits).await;
        reached.extend(results.into_iter().filter_map(|(member, applied)| applied.then_some(member)));
    }
}

/// Returns true once the member has applied the revision or has stopped being a voter, and false at the deadline.
async fn wait_on(core: &Core, member: u64, revision: u64, deadline: Instant) -> bool {
    if member == core.settings.id {
        return has_applied(core, revision, deadline).await;
    }
    while Instant::now() < deadline {
        let Some(peer) = core.address_of(member) else { return true };
        if !core.voters().contains(&member) {
            return true;
        }
        let timeout = deadline.saturating_duration_since(Instant::now());
        let request = WaitRequest {
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            revision,
        };
        let result = core
            .transport
            .call(&peer, Lane::Calls, RpcMethod::WaitApplied, request.encode(), deadline);
        if result
            .await
            .is_ok_and(|body| WaitResponse::decode(body).is_ok_and(|response| response.applied))
        {
            return true;
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_INTERVAL)).await;
    }
    false
}

/// Whether this member applies the revision before the deadline.
pub(crate) async fn has_applied(core: &Core, revision: u64, deadline: Instant) -> bool {
    let waited = tokio::time::timeout_at(deadline, core.views.wait_revision(revision)).await;
    matches!(waited, Ok(Ok(())))
}
