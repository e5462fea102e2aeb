//! What this member does for others. In: calls. Out: their answers. Absent: the check of who calls and who is meant (`peer` has made it).

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderRequest, VoteRequest};
use tokio::{sync::mpsc, time::Instant};

use super::{
    core::Raft,
    engine::{
        encoding::{
            Answered, AppendCall, Body, EvictCall, ForwardCall, HistoryCall, JoinCall, MembershipCall, ReadAnswer, ReadCall, ReadsAnswer,
            ReleaseRequest, Unreadable, WaitAnswer, WaitCall,
        },
        types::Types,
    },
    leadership::status::GroupStatus,
    membership::{removal::tell_membership, replacement::release},
    parts::Parts,
    read::linearizable::{over_rate, read_index},
    snapshot::receive::receive,
    write::{inflow::Cost, prepared::Prepared, wait_for_all::has_applied},
};
use crate::{
    peer::{Method, Refusal, Reply, Request, Service},
    runtime,
};

/// How many appends of a stream may wait for openraft.
const APPENDS: usize = 64;

/// The group as the transport sees it.
pub(super) struct Served {
    parts: Arc<Parts>,
    /// Snapshots are received one at a time, in order.
    snapshots: mpsc::UnboundedSender<(Request, Reply)>,
}

impl Served {
    pub(super) fn new(parts: Arc<Parts>) -> Self {
        let (snapshots, incoming) = mpsc::unbounded_channel();
        runtime::spawn(receive(Arc::downgrade(&parts.core), Arc::downgrade(&parts.transfers), incoming));
        Served { parts, snapshots }
    }
}

impl Service for Served {
    fn serve(&self, request: Request, reply: Reply) {
        if request.method == Method::Snapshot {
            // What waits is bounded by what a connection may hold. Without a receiver the reply is dropped, and says so.
            let _ = self.snapshots.send((request, reply));
            return;
        }
        let parts = Arc::clone(&self.parts);
        runtime::spawn(async move {
            match answer(&parts, request).await {
                Ok(Some(body)) => reply.send(body),
                // openraft is closing down. What it made of the call is not known.
                Ok(None) => drop(reply),
                Err(error) => {
                    tracing::warn!(%error, "a member's call cannot be read");
                    reply.refuse(Refusal::Malformed);
                }
            }
        });
    }

    fn appends(&self, requests: mpsc::Receiver<(Request, Reply)>) {
        runtime::spawn(take_appends(Arc::clone(&self.parts), requests));
    }

    fn is_blank(&self) -> bool {
        GroupStatus::of(&self.parts.core).state == kvfleet_api::admin::MemberState::Blank
    }
}

async fn answer(parts: &Arc<Parts>, Request { sender, method, body }: Request) -> Result<Option<Bytes>, Unreadable> {
    let core = &parts.core;
    Ok(match method {
        Method::Append => {
            let call = AppendCall::decode(body)?;
            hear(parts, &call);
            append_one(parts, call.request).await.map(|answered| answered.encode())
        }
        Method::Vote | Method::PreVote => {
            let request = VoteRequest::<Types>::decode(body)?;
            // A transfer's vote is for the term after that of the leader who asked for it. A delayed one cannot depose a later leader,
            // because a term has only one.
            if !request.leadership_transfer && core.may_have_promised() {
                return Ok(None);
            }
            if method == Method::PreVote && !core.silence.allows_pre_vote() {
                return Ok(None);
            }
            let answer = match method {
                Method::Vote => core.raft.vote(request).await,
                _ => core.raft.pre_vote(request).await,
            };
            answer.ok().map(|answer| answer.encode())
        }
        Method::TransferLeader => {
            let request = TransferLeaderRequest::<Types>::decode(body)?;
            let answer = core.raft.handle_transfer_leader(request).await;
            answer.ok().map(|answer| answer.encode())
        }
        Method::Forward => {
            let call = ForwardCall::decode(body)?;
            let received = Prepared::received(call.proposal).map_err(|_| Unreadable::unknown("command", 0_u64))?;
            let cost = Cost {
                bytes: call.cost,
                requests: call.requests,
            };
            let deadline = after(call.patience_ms);
            Some(parts.writes.propose_forwarded(received, cost, deadline).await.encode())
        }
        Method::ReadIndex => {
            let call = ReadCall::decode(body)?;
            if !core.leadership.borrow().own {
                return Ok(Some(ReadAnswer::Again.encode()));
            }
            let over = over_rate(core, &call.spent);
            let read = tokio::time::timeout_at(after(call.patience_ms), read_index(core, call.barrier()));
            let answer = read.await.unwrap_or(ReadAnswer::Again);
            Some(ReadsAnswer { answer, over }.encode())
        }
        Method::Membership => Some(match MembershipCall::decode(body)? {
            MembershipCall::Ask => tell_membership(core).encode(),
            MembershipCall::Change { patience_ms, change } => parts.changes.change_forwarded(change, after(patience_ms)).await.encode(),
        }),
        Method::Release => Some(release(core, sender, ReleaseRequest::decode(body)?).await.encode()),
        Method::WaitApplied => {
            let WaitCall { patience_ms, revision } = WaitCall::decode(body)?;
            let applied = has_applied(core, revision, after(patience_ms)).await;
            Some(WaitAnswer { applied }.encode())
        }
        Method::Checkpoints => Some(parts.digests.own_checkpoints().encode()),
        Method::Join => {
            let call = JoinCall::decode(body)?;
            let deadline = after(call.patience_ms);
            Some(parts.joins.join(call.request()?, deadline).await.encode())
        }
        Method::History => Some(parts.elsewhere.answer(HistoryCall::decode(body)?).await.encode()),
        Method::Evict => Some(parts.evictions.answer(EvictCall::decode(body)?).await.encode()),
        // The session answers these, and `serve` has handed the snapshots on.
        Method::Snapshot | Method::Ping | Method::Identify | Method::Unknown(_) => None,
    })
}

fn after(patience_ms: u32) -> Instant {
    Instant::now() + Duration::from_millis(u64::from(patience_ms))
}

/// A heartbeat, or the first append of a leader that looks for where the logs part.
async fn append_one(parts: &Parts, request: AppendEntriesRequest<Types>) -> Option<Answered> {
    let mut answers = Box::pin(parts.core.raft.stream_append(stream::iter([request])));
    let result = answers.next().await?.ok()?;
    note(parts, &result);
    Some(answered(parts, result))
}

fn answered(parts: &Parts, result: StreamAppendResult<Types>) -> Answered {
    Answered {
        tick: parts.freshness.tick(),
        result,
    }
}

/// Also from a leader that has been replaced: what it says of its time is true.
fn hear(parts: &Parts, call: &AppendCall) {
    parts.retention.hear(call.unneeded);
    parts.health.disk.record_append(call.request.vote.leader_id.voted_for);
    if let Some(told) = call.told {
        parts.freshness.hear(told);
    }
}

/// An append that was not refused for its vote came from the leader.
fn note(parts: &Parts, result: &StreamAppendResult<Types>) {
    if !matches!(result, Err(StreamAppendError::HigherVote(_))) {
        parts.core.leader_was_heard();
    }
}

/// The appends of one connection. Those with one number are one ordered stream of openraft; after it has refused one, the rest of that
/// number was sent before the leader knew and is dropped.
async fn take_appends(parts: Arc<Parts>, mut requests: mpsc::Receiver<(Request, Reply)>) {
    let mut current: Option<AppendStream> = None;
    while let Some((Request { body, .. }, reply)) = requests.recv().await {
        let call = match AppendCall::decode(body) {
            Ok(call) => call,
            Err(error) => {
                tracing::warn!(%error, "a member's append cannot be read");
                reply.refuse(Refusal::Malformed);
                continue;
            }
        };
        let Some(number) = call.stream else {
            reply.refuse(Refusal::Malformed);
            continue;
        };
        hear(&parts, &call);
        let stream = match current.take() {
            Some(stream) if stream.number == number => stream,
            _ => AppendStream::start(&parts, number),
        };
        stream.push(call.request, reply).await;
        current = Some(stream);
    }
}

struct AppendStream {
    number: u64,
    requests: mpsc::Sender<AppendEntriesRequest<Types>>,
    replies: mpsc::UnboundedSender<Reply>,
}

impl AppendStream {
    fn start(parts: &Arc<Parts>, number: u64) -> Self {
        let (requests, given) = mpsc::channel(APPENDS);
        let (replies, waiting) = mpsc::unbounded_channel();
        runtime::spawn(answer_appends(Arc::clone(parts), given, waiting));
        AppendStream { number, requests, replies }
    }

    async fn push(&self, request: AppendEntriesRequest<Types>, reply: Reply) {
        // The reply first, so that it is there when the answer is. Of a stream that has ended both are dropped.
        let _ = self.replies.send(reply);
        let _ = self.requests.send(request).await;
    }
}

async fn answer_appends(
    parts: Arc<Parts>,
    mut given: mpsc::Receiver<AppendEntriesRequest<Types>>,
    mut waiting: mpsc::UnboundedReceiver<Reply>,
) {
    let raft: Raft = parts.core.raft.clone();
    let mut answers = Box::pin(raft.stream_append(stream::poll_fn(move |context| given.poll_recv(context))));
    while let Some(Ok(result)) = answers.next().await {
        note(&parts, &result);
        let Some(reply) = waiting.recv().await else { return };
        reply.send(answered(&parts, result).encode());
    }
}
