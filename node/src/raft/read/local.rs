//! Reads of the locally applied state, without contacting another member.

use tokio::time::Instant;

use super::{
    freshness::Freshness,
    point::{ReadPoint, check_reads},
};
use crate::raft::core::Core;
use crate::raft::error::ReadError;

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
