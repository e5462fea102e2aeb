//! `ReadPoint`, and reads of the locally applied state, which contact no other member.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::freshness::Freshness;
use crate::{
    raft::{core::Core, error::ReadError},
    state::View,
};

/// The state and the time at which a read is served.
#[derive(Clone)]
pub struct ReadPoint {
    /// The state to read. Hold it for one request only.
    pub view: Arc<View>,
    /// The read time in Unix milliseconds. Records that have expired by then are absent.
    pub now_ms: u64,
    /// For a local read: the view includes every write acknowledged longer ago than this.
    pub age: Option<Duration>,
}

/// Fails if this member is draining or has failed.
pub(crate) fn check_reads(core: &Core) -> Result<(), ReadError> {
    if core.is_draining() {
        return Err(ReadError::Draining);
    }
    core.failure
        .borrow()
        .as_ref()
        .map_or(Ok(()), |reason| Err(ReadError::Failed(reason.clone())))
}

pub(crate) fn local_read(core: &Core, freshness: &Freshness) -> Result<ReadPoint, ReadError> {
    check_reads(core)?;
    if !core.is_recovered() {
        return Err(ReadError::NotReady);
    }
    let view = core.views.latest();
    let now_ms = core.transport.clock().local_now(view.clock_ms());
    let age = freshness.age(view.applied().map(|applied| applied.index));
    if age.is_none() {
        return Err(ReadError::NotReady);
    }
    Ok(ReadPoint { view, now_ms, age })
}

pub(crate) async fn wait_revision(core: &Core, revision: u64, deadline: Instant) -> Result<(), ReadError> {
    check_reads(core)?;
    match tokio::time::timeout_at(deadline, core.views.wait_revision(revision)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(ReadError::Draining),
        Err(_) => Err(ReadError::Deadline),
    }
}
