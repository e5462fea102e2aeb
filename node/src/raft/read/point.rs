//! `ReadPoint`, and the check whether this member serves reads at all.

use std::{sync::Arc, time::Duration};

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
