//! Tests of the pipeline, in which the test plays both openraft and the follower.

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
