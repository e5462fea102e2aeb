//! Makes an expiry final before a linearizable read reports it.
//!
//! A read's time is later than the last timestamp in the log, and exists only in the members' memory. A crash can roll that time back, and
//! a write with an earlier timestamp can still extend the record's TTL. So a read that finds a record which expired after the last
//! timestamp first commits an entry, and then reads as of that entry's timestamp.

use std::sync::Arc;

use tokio::{sync::Mutex, time::Instant};

use super::{linearizable::internal_read, point::ReadPoint};
use crate::{
    raft::{
        core::Core,
        error::{ProposeError, ReadError},
        write::{forward_budget::ForwardCost, propose::WriteRouter},
    },
    state::{Command, WorkLimit},
};

/// A sweep of no rows only advances the replicated time, and members of every release apply it.
const ADVANCE_TIME: Command = Command::Sweep {
    limit: WorkLimit { rows: 0, bytes: 0 },
};

/// Writes the shard's time to the log on behalf of reads.
pub(crate) struct TimeRecorder {
    core: Arc<Core>,
    writes: Arc<WriteRouter>,
    /// One entry at a time: it serves all reads that were waiting when it was proposed.
    proposing: Mutex<()>,
}

impl TimeRecorder {
    pub(crate) fn new(core: Arc<Core>, writes: Arc<WriteRouter>) -> Self {
        let proposing = Mutex::new(());
        TimeRecorder { core, writes, proposing }
    }

    /// Returns a later point whose time is a committed timestamp.
    pub(crate) async fn record(&self, point: ReadPoint, deadline: Instant) -> Result<ReadPoint, ReadError> {
        let ReadPoint { view, now_ms, .. } = point;
        drop(view);
        let guard = tokio::time::timeout_at(deadline, self.proposing.lock()).await;
        let _guard = guard.map_err(|_| ReadError::Deadline)?;
        let mut view = self.core.views.latest();
        if view.clock_ms() < now_ms {
            match self.writes.propose(ADVANCE_TIME, ForwardCost::default(), deadline).await {
                Ok(_) => {}
                Err(ProposeError::Draining) => return Err(ReadError::Draining),
                Err(ProposeError::Failed(reason)) => return Err(ReadError::Failed(reason)),
                Err(ProposeError::Deadline { .. }) => return Err(ReadError::Deadline),
                Err(_) => return Err(ReadError::NoLeader),
            }
            view = internal_read(&self.core, deadline).await?.view;
        }
        Ok(ReadPoint {
            now_ms: view.clock_ms(),
            view,
            age: None,
        })
    }
}
