//! Decides when each append of a replication stream is sent, and reports the responses to openraft in order.
//!
//! After each commit, openraft produces a *commit notice*: an append without entries. It costs a round trip, and the next entry would wait
//! for it. While entries follow each other closely, the notice is therefore held briefly, and the next append carries the commit index.

use std::{collections::VecDeque, time::Duration};

use futures::{Stream, StreamExt, future::BoxFuture};
use openraft::{
    errors::RPCError,
    raft::{AppendEntriesRequest, StreamAppendResult},
};
use tokio::time::{Instant, timeout_at};

use crate::raft::engine::types::Types;

/// Limit on appends in flight to one follower: one being stored and one in transit.
const MAX_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT_BYTES: usize = 16 << 20;
/// Below this many bytes in flight, no further append is sent, and new entries accumulate for the next one. Otherwise a busy leader would
/// send many tiny appends, each costing the follower a flush, a response and several context switches.
const MIN_PIPELINE_BYTES: usize = 64 << 10;
/// The time for which a commit notice waits for entries.
const NOTICE_HOLD: Duration = Duration::from_millis(1);
/// After each hold that no entry follows, twice as many notices are sent immediately, up to this number. The next write may be waiting for
/// a follower to apply the last one.
const MAX_SKIPPED_HOLDS: u32 = 64;

type Request = AppendEntriesRequest<Types>;
pub(super) type AppendOutcome = Result<StreamAppendResult<Types>, RPCError<Types>>;

/// The connection to a follower.
pub(super) trait Follower<'s> {
    fn send(&self, request: Request) -> BoxFuture<'s, Result<SentAppend<'s>, RPCError<Types>>>;
}

pub(super) struct SentAppend<'s> {
    /// Completes within a timeout.
    pub(super) outcome: BoxFuture<'s, AppendOutcome>,
    pub(super) bytes: usize,
}

/// The appends in flight to one follower.
pub(super) struct Pipeline<'s, F, S> {
    follower: F,
    /// `None` once openraft's stream has ended.
    input: Option<S>,
    /// Each append, and whether it has entries.
    in_flight: VecDeque<(SentAppend<'s>, bool)>,
    /// Until the follower has accepted an append, one without entries is a probe.
    is_established: bool,
    /// The notices that are still to be sent without a hold, and the length of that series.
    skipped_holds: (u32, u32),
}

impl<'s, F: Follower<'s>, S: Stream<Item = Request> + Unpin> Pipeline<'s, F, S> {
    pub(super) fn new(follower: F, input: S) -> Self {
        Pipeline {
            follower,
            input: Some(input),
            in_flight: VecDeque::new(),
            is_established: false,
            skipped_holds: (0, 0),
        }
    }

    /// Returns the next response, or `None` once the input has ended and every append has completed.
    pub(super) async fn next(&mut self) -> Option<AppendOutcome> {
        loop {
            let bytes = self.in_flight.iter().map(|(append, _)| append.bytes).sum();
            let has_capacity = self.in_flight.len() < MAX_IN_FLIGHT && (MIN_PIPELINE_BYTES..MAX_IN_FLIGHT_BYTES).contains(&bytes);
            let event = match (&mut self.input, self.in_flight.front_mut()) {
                (Some(input), None) => Event::Request(input.next().await),
                (Some(input), Some((front, _))) if has_capacity => tokio::select! {
                    biased;
                    outcome = &mut front.outcome => Event::Response(outcome),
                    request = input.next() => Event::Request(request),
                },
                (_, Some((front, _))) => Event::Response((&mut front.outcome).await),
                (None, None) => return None,
            };
            match event {
                Event::Request(None) => self.input = None,
                Event::Request(Some(request)) => {
                    let request = self.hold_notice(request).await;
                    let has_entries = !request.entries.is_empty();
                    match self.follower.send(request).await {
                        Ok(sent) => self.in_flight.push_back((sent, has_entries)),
                        Err(error) => return Some(Err(error)),
                    }
                }
                Event::Response(outcome) => {
                    self.in_flight.pop_front();
                    self.is_established = matches!(outcome, Ok(Ok(_)));
                    // openraft matches responses by log id, and would take this one for that of a notice behind it. It would then count
                    // the leadership as confirmed at the notice's time, although the follower may have voted for another member since.
                    let is_ambiguous = self.is_established && matches!(self.in_flight.front(), Some((_, false)));
                    if !is_ambiguous {
                        return Some(outcome);
                    }
                }
            }
        }
    }

    /// Returns `request`, or a later one that makes it redundant.
    async fn hold_notice(&mut self, mut request: Request) -> Request {
        let may_hold = request.entries.is_empty() && self.is_established && self.in_flight.is_empty();
        let Some(input) = self.input.as_mut().filter(|_| may_hold) else {
            return request;
        };
        let (remaining, length) = &mut self.skipped_holds;
        if *remaining > 0 {
            *remaining -= 1;
            return request;
        }
        let deadline = Instant::now() + NOTICE_HOLD;
        while request.entries.is_empty() {
            match timeout_at(deadline, input.next()).await {
                Ok(Some(next)) => request = next,
                Ok(None) => {
                    self.input = None;
                    return request;
                }
                Err(_) => {
                    *length = (2 * *length).clamp(1, MAX_SKIPPED_HOLDS);
                    *remaining = *length;
                    return request;
                }
            }
        }
        *length /= 2;
        request
    }
}

enum Event {
    /// `None` at the end of the input.
    Request(Option<Request>),
    Response(AppendOutcome),
}

#[cfg(test)]
mod tests {
    //! Each test plays both openraft and the follower.

    use futures::{FutureExt, stream};
    use tokio::sync::{mpsc, oneshot};

    use super::*;
    use crate::raft::engine::types::{self, Entry, Payload};

    /// An append that the follower has received.
    struct Received {
        request: Request,
        respond: oneshot::Sender<AppendOutcome>,
    }

    struct ScriptedFollower {
        received: mpsc::UnboundedSender<Received>,
        entry_bytes: usize,
    }

    impl Follower<'static> for ScriptedFollower {
        fn send(&self, request: Request) -> BoxFuture<'static, Result<SentAppend<'static>, RPCError<Types>>> {
            let (bytes, (respond, outcome)) = (request.entries.len() * self.entry_bytes, oneshot::channel());
            assert!(self.received.send(Received { request, respond }).is_ok());
            let outcome = outcome.map(Result::unwrap).boxed();
            std::future::ready(Ok(SentAppend { outcome, bytes })).boxed()
        }
    }

    struct Replication {
        requests: mpsc::UnboundedSender<Request>,
        received: mpsc::UnboundedReceiver<Received>,
        outcomes: mpsc::UnboundedReceiver<AppendOutcome>,
        last: u64,
    }

    impl Replication {
        fn start(entry_bytes: usize) -> Self {
            let (requests, mut input) = mpsc::unbounded_channel();
            let (sent, received) = mpsc::unbounded_channel();
            let (reported, outcomes) = mpsc::unbounded_channel();
            let follower = ScriptedFollower {
                received: sent,
                entry_bytes,
            };
            let mut pipeline = Pipeline::new(follower, stream::poll_fn(move |context| input.poll_recv(context)));
            tokio::spawn(async move { while pipeline.next().await.is_some_and(|outcome| reported.send(outcome).is_ok()) {} });
            Replication {
                requests,
                received,
                outcomes,
                last: 0,
            }
        }

        /// Produces an append of this many entries, which commits all earlier ones.
        fn produce(&mut self, count: u64) {
            let previous = Some(types::log_id(1, self.last));
            let entry = |index| Entry {
                log_id: types::log_id(1, index),
                payload: Payload::Blank,
            };
            let request = Request {
                vote: types::vote(1, 1, true),
                prev_log_id: previous,
                leader_commit: previous,
                entries: (self.last + 1..=self.last + count).map(entry).collect(),
            };
            self.last += count;
            self.requests.send(request).unwrap();
        }

        /// Accepts the next append, and returns its number of entries.
        async fn accept(&mut self) -> usize {
            let Received { request, respond } = self.received.recv().await.unwrap();
            let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
            assert!(respond.send(Ok(Ok(last))).is_ok());
            request.entries.len()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn entries_that_follow_at_once_replace_the_commit_notice() {
        let (mut replication, started) = (Replication::start(100), Instant::now());
        replication.produce(0);
        assert_eq!(replication.accept().await, 0, "a probe");
        for _ in 0..10 {
            replication.produce(0);
            tokio::task::yield_now().await;
            replication.produce(1);
            assert_eq!(replication.accept().await, 1);
        }
        assert_eq!(started.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn writer_that_waits_for_each_notice_is_rarely_delayed() {
        let (mut replication, started) = (Replication::start(100), Instant::now());
        for _ in 0..1_000 {
            for count in [1, 0] {
                replication.produce(count);
                assert_eq!(replication.accept().await as u64, count);
            }
        }
        assert!(
            (NOTICE_HOLD..25 * NOTICE_HOLD).contains(&started.elapsed()),
            "{:?}",
            started.elapsed()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn late_response_is_not_taken_for_that_of_a_later_notice() {
        let mut replication = Replication::start(MIN_PIPELINE_BYTES);
        replication.produce(1);
        replication.produce(0);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(replication.accept().await, 1);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(replication.outcomes.is_empty(), "the follower has not seen the notice yet");
        assert_eq!(replication.accept().await, 0);
        let matching = replication.outcomes.recv().await.unwrap().unwrap().unwrap();
        assert_eq!(matching, Some(types::log_id(1, 1)));
    }
}
