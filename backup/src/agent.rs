//! `kvbackup run`: copies every shard of a cluster into a repository, continuously.
//!
//! Each shard has a session on one timeline, with tasks that never wait for each other:
//!
//! - `increments` stores the shard's changes at each interval, and notices new and deleted tenants, and their `moves`.
//! - `jobs` starts the `full` copies, and the `own` increments of tenants that the shard's increments omit.
//! - `fingerprints` stores the recovery points that a drill can verify.
//! - `audit` compares the session with the repository, and restarts damaged chains.
//!
//! The tasks share the shard's `progress`, which changes only after an object is stored. The status is computed from it.

mod audit;
mod context;
mod departures;
mod fingerprints;
mod full;
mod increments;
mod jobs;
mod limits;
mod moves;
mod own;
mod placement;
mod problem;
mod progress;
mod recipients;
mod resume;
mod session;
mod settings;
mod status;
mod summary;
mod supervisor;
mod switchover;
mod tenants;
mod ticks;

use std::{pin::pin, sync::Arc, time::Duration};

use kvfleet_api::backup::AgentStatus;

pub use self::context::AgentOptions;
use self::context::Context;
use crate::{
    error::{Error, Result},
    members::Members,
};

/// The time for the last increments after a signal.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
const COMPLETION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Cheap to clone.
#[derive(Clone)]
pub struct Agent(Arc<Context>);

impl Agent {
    pub fn new(options: AgentOptions, members: Members) -> Self {
        Agent(Arc::new(Context::new(options, members)))
    }

    pub fn status(&self) -> AgentStatus {
        self.0.board().status()
    }

    /// Runs until `termination` completes, or until the single run of [`AgentOptions::once`] has succeeded or failed. A continuous run
    /// fails only for an invalid argument.
    pub async fn run(&self, termination: impl Future<Output = ()>) -> Result<()> {
        let mut supervisor = pin!(supervisor::run(&self.0));
        tokio::select! {
            result = &mut supervisor => return result,
            result = self.completion(), if self.0.options.once => return result,
            () = termination => {}
        }
        tracing::info!("stopping after one last increment");
        self.0.stop();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, supervisor).await.is_err() {
            tracing::warn!("the last increment was not stored within {SHUTDOWN_TIMEOUT:?}");
        }
        if self.0.options.once {
            Err(Error::internal("the backup was interrupted; run the command again"))
        } else {
            Ok(())
        }
    }

    async fn completion(&self) -> Result<()> {
        loop {
            tokio::time::sleep(COMPLETION_POLL_INTERVAL).await;
            let mut board = self.0.board();
            if board.is_complete(self.0.full_due_before()) {
                board.log_second_copy();
                return board
                    .unfound_tenants()
                    .first()
                    .map_or(Ok(()), |(name, _)| Err(departures::not_found(name)));
            }
            if let Some(error) = board.persistent_problem() {
                return Err(error);
            }
        }
    }
}
