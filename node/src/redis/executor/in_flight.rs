//! The rounds of one tenant whose writes are being committed while the executor goes on. They end in the order of their start.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::FutureExt;
use kvfleet_api::{Code, error::Outcome};
use kvfleet_node_core::{app::WriteOutcome, protocol::problem::Failure, raft::PipelineDepth};
use kvfleet_node_state::state::Write;
use tokio::{task::JoinHandle, time::Instant};

use super::{overlay::Overlay, round::Round};
use crate::redis::job::Queued;

/// Below this many units in flight, a round of any size may start. Under a higher load, larger rounds save more time than earlier ones.
pub(crate) const FEW_UNITS: usize = 16;
/// Limit on the memory of one round in flight. No further round starts while all have this much together.
pub(crate) const MAX_BYTES: u64 = 128 << 10;

#[derive(Default)]
pub(crate) struct InFlightRounds {
    rounds: VecDeque<(InFlightRound, JoinHandle<Result<WriteOutcome, Failure>>)>,
    /// Set while the next round must wait for all of them.
    is_closed: bool,
    depth: PipelineDepth,
}

pub(crate) struct InFlightRound {
    pub(crate) round: Round,
    pub(crate) write: Arc<Write>,
    /// One for each element of the round's `progress`.
    pub(crate) jobs: Vec<Queued>,
    pub(crate) started: Instant,
}

pub(crate) struct EndedRound {
    pub(crate) in_flight: InFlightRound,
    pub(crate) outcome: Result<WriteOutcome, Failure>,
    pub(crate) commit_time: Duration,
}

impl InFlightRounds {
    pub(crate) fn is_empty(&self) -> bool {
        self.rounds.is_empty()
    }

    pub(crate) fn jobs(&self) -> usize {
        self.rounds.iter().map(|(in_flight, _)| in_flight.jobs.len()).sum()
    }

    /// The number of queued jobs that another round needs. `None` if it must wait for a round to end.
    pub(crate) fn min_jobs(&self) -> Option<usize> {
        let bytes: u64 = self.iter().map(|round| round.overlay.budget.work_bytes()).sum();
        if self.is_closed || bytes >= MAX_BYTES {
            return None;
        }

        let units: usize = self.iter().map(|round| round.units).sum();
        if units < FEW_UNITS { Some(0) } else { self.depth.min_batch(units) }
    }

    /// Leaves no capacity until all rounds have ended.
    pub(crate) fn close(&mut self) {
        self.is_closed = !self.is_empty();
    }

    /// Whether a round in flight writes a key that `overlay` has read. The condition on that key would fail.
    pub(crate) fn writes_any_read_of(&self, overlay: &Overlay) -> bool {
        overlay
            .read_keys()
            .any(|key| self.iter().any(|round| round.overlay.is_written(key)))
    }

    pub(crate) fn push(&mut self, round: InFlightRound, commit: impl Future<Output = Result<WriteOutcome, Failure>> + Send + 'static) {
        self.rounds.push_back((round, tokio::spawn(commit)));
    }

    /// Waits for the outcome of the oldest round, or forever if there is none. Cancel-safe.
    pub(crate) async fn next(&mut self) -> EndedRound {
        let Some((_, commit)) = self.rounds.front_mut() else {
            return std::future::pending().await;
        };
        let interrupted = |_| Err(Failure::new(Code::Draining, "the member is shutting down").outcome(Outcome::Unknown));
        let outcome = commit.await.unwrap_or_else(interrupted);

        let (in_flight, _) = self.rounds.pop_front().expect("the round was just awaited");
        self.is_closed &= !self.is_empty();
        let commit_time = in_flight.started.elapsed();
        // A refusal may come without a commit.
        if outcome.is_ok() {
            self.depth.record(commit_time);
        }
        EndedRound {
            commit_time,
            in_flight,
            outcome,
        }
    }

    /// Returns the oldest round if it has its outcome.
    pub(crate) fn try_next(&mut self) -> Option<EndedRound> {
        self.next().now_or_never()
    }

    fn iter(&self) -> impl Iterator<Item = &Round> {
        self.rounds.iter().map(|(in_flight, _)| &in_flight.round)
    }
}
