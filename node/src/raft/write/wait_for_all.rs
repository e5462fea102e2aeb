//! Waiting for all voters. In: a revision that a majority has, and a deadline. Out: every voter has applied it, or how many have not.
//! Absent: what was written, and the majority's word on it (`propose`).
//!
//! The member that the writer asked asks the others itself, leader or not: a revision means the same everywhere, and each voter knows best
//! what it has applied. What it cannot be asked it is asked again, until the deadline: it may be restarting.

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

/// How long a voter is left alone that could not be asked, or has just said no.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn wait_for_all(core: &Core, revision: u64, deadline: Instant) -> Result<(), NotFullyApplied> {
    let mut reached = BTreeSet::new();
    loop {
        // This member, too, whether it votes or not: once it has applied the write, its log has every change of the membership that
        // came before, and no voter of that time is overlooked.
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

/// Whether the member has got there before the deadline, or is no voter any more.
async fn wait_on(core: &Core, member: u64, revision: u64, deadline: Instant) -> bool {
    if member == core.settings.id {
        return has_applied(core, revision, deadline).await;
    }
    while Instant::now() < deadline {
        let Some(peer) = core.address_of(member).filter(|_| core.voters().contains(&member)) else {
            return true;
        };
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
