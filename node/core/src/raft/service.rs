//! Handles RPCs from other members. `peer` has already verified the sender and the target.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest};
use tokio::{sync::mpsc, time::Instant};

use super::{
    core::Raft,
    engine::{
        encoding::{
            AppendRequest, AppendResponse, Barrier, EvictRequest, ForwardRequest, ForwardResponse, HistoryRequest, JoinMessage,
            MembershipRequest, ReadIndex, ReadIndexRequest, ReadIndexResponse, RedisPortResponse, ReleaseRequest, RpcBody, TermResponse,
            WaitRequest, WaitResponse, WireError,
        },
        types::Types,
    },
    leadership::{
        early_election::{handle_pre_vote, handle_vote},
        status::GroupStatus,
    },
    membership::{removal::committed_membership, replacement::release},
    parts::GroupParts,
    read::{
        follower_check::unconfirmed_index,
        linearizable::{charge_reads, read_index},
        term_check::own_term,
    },
    snapshot::receive::receive,
    write::{forward_budget::ForwardCost, prepared::PreparedCommand, wait_for_all::has_applied},
};
use crate::{
    limits::scheduler::Wait,
    peer::{PeerRefusal, PeerRequest, PeerService, Responder, RpcMethod},
    runtime,
    state::TenantId,
};

/// Limit on the appends of one stream that wait for openraft.
const MAX_QUEUED_APPENDS: usize = 64;

/// The group's RPC handler, registered with the transport.
pub(super) struct RaftService {
    parts: Arc<GroupParts>,
    /// Snapshots are received one at a time, in order.
    snapshots: mpsc::UnboundedSender<(PeerRequest, Responder)>,
}

impl RaftService {
    pub(super) fn new(parts: Arc<GroupParts>) -> Self {
        let (snapshots, incoming) = mpsc::unbounded_channel();
        runtime::spawn(receive(Arc::downgrade(&parts.core), Arc::downgrade(&parts.transfers), incoming));
        RaftService { parts, snapshots }
    }
}

impl PeerService for RaftService {
    fn serve(&self, request: PeerRequest, reply: Responder) {
        if request.method == RpcMethod::Snapshot {
            // The queue is bounded by each connection's byte limit. Without a receiver the reply is dropped, which notifies the caller.
            let _ = self.snapshots.send((request, reply));
            return;
        }
        if request.method == RpcMethod::Term {
            let term = own_term(&self.parts.core);
            return reply.send(TermResponse { term }.encode());
        }
        let parts = Arc::clone(&self.parts);
        runtime::spawn(async move {
            match dispatch(&parts, request, &reply).await {
                Ok(Some(body)) => reply.send(body),
                // The outcome is unknown: openraft is shutting down, or the request is ignored.
                Ok(None) => drop(reply),
                Err(error) => {
                    tracing::warn!(%error, "cannot decode a request from a member");
                    reply.refuse(PeerRefusal::Malformed);
                }
            }
        });
    }

    fn serve_appends(&self, requests: mpsc::Receiver<(PeerRequest, Responder)>) {
        runtime::spawn(receive_appends(Arc::clone(&self.parts), requests));
    }

    fn is_blank(&self) -> bool {
        GroupStatus::of(&self.parts.core).state == kvfleet_api::admin::MemberState::Blank
    }
}

async fn dispatch(
    parts: &Arc<GroupParts>,
    PeerRequest { sender, method, body }: PeerRequest,
    reply: &Responder,
) -> Result<Option<Bytes>, WireError> {
    let core = &parts.core;
    Ok(match method {
        RpcMethod::Append => {
            let rpc = AppendRequest::decode(body)?;
            record_append(parts, &rpc, reply).await;
            append_one(parts, rpc.request).await.map(|response| response.encode())
        }
        RpcMethod::Vote | RpcMethod::PreVote => {
            let request = VoteRequest::<Types>::decode(body)?;
            let result = match method {
                RpcMethod::Vote => handle_vote(core, request).await,
                _ => handle_pre_vote(core, request).await,
            };
            result.map(|result| result.encode())
        }
        RpcMethod::TransferLeader => {
            let request = TransferLeaderRequest::<Types>::decode(body)?;
            let result = core.raft.handle_transfer_leader(request).await;
            result.ok().map(|result| result.encode())
        }
        RpcMethod::Forward => {
            let rpc = ForwardRequest::decode(body)?;
            let (prepared, command) = PreparedCommand::decode(rpc.proposal).map_err(|_| WireError::unknown("command", 0_u64))?;
            let cost = ForwardCost {
                bytes: rpc.cost,
                requests: rpc.requests,
                only_in_term: None,
                admitted_at: rpc.admitted_at,
            };
            let deadline = deadline_after(rpc.timeout_ms);
            let attempt = parts.writes.propose_forwarded(prepared, command, cost, deadline).await;
            let contended = core.scheduler.is_contended();
            let throttle_level = core.scheduler.throttle_level();
            Some(
                ForwardResponse {
                    attempt,
                    contended,
                    throttle_level,
                }
                .encode(),
            )
        }
        RpcMethod::ReadIndex => Some(serve_read_index(parts, sender, ReadIndexRequest::decode(body)?).await.encode()),
        RpcMethod::Membership => Some(match MembershipRequest::decode(body)? {
            MembershipRequest::Get => committed_membership(core).encode(),
            MembershipRequest::Change { timeout_ms, change } => {
                parts.changes.change_forwarded(change, deadline_after(timeout_ms)).await.encode()
            }
        }),
        RpcMethod::Release => Some(release(core, sender, ReleaseRequest::decode(body)?).await.encode()),
        RpcMethod::WaitApplied => {
            let WaitRequest { timeout_ms, revision } = WaitRequest::decode(body)?;
            let applied = has_applied(core, revision, deadline_after(timeout_ms)).await;
            Some(WaitResponse { applied }.encode())
        }
        RpcMethod::Checkpoints => Some(parts.digests.own_checkpoints().encode()),
        RpcMethod::Join => {
            let rpc = JoinMessage::decode(body)?;
            let deadline = deadline_after(rpc.timeout_ms);
            Some(parts.joins.join(rpc.into_request()?, deadline).await.encode())
        }
        RpcMethod::History => Some(parts.remote_history.serve(HistoryRequest::decode(body)?).await.encode()),
        RpcMethod::Evict => Some(parts.evictor.serve(EvictRequest::decode(body)?).await.encode()),
        RpcMethod::RedisPort => Some(
            RedisPortResponse {
                port: (*parts.redis_port.lock()).into(),
            }
            .encode(),
        ),
        // `serve` or the session handles these.
        RpcMethod::Snapshot | RpcMethod::Term | RpcMethod::Ping | RpcMethod::Identify | RpcMethod::Unknown(_) => None,
    })
}

async fn serve_read_index(parts: &GroupParts, sender: u64, rpc: ReadIndexRequest) -> ReadIndexResponse {
    let core = &parts.core;
    if !core.leadership.borrow().is_leader {
        return ReadIndexResponse::from(ReadIndex::Retry);
    }
    let throttled = charge_reads(core, &rpc.usage);
    let readers = rpc.usage.iter().map(|usage| TenantId(usage.tenant));
    readers.clone().for_each(|tenant| core.scheduler.mark_active(tenant));

    if rpc.checks_term
        && let Some((result, leader)) = unconfirmed_index(core, sender)
    {
        let lacks_entry = matches!(result, ReadIndex::At { index, .. } if index > rpc.last_index);
        // `ReadQueues::expedite` requests a lease, to get a commit notice sent to every follower.
        if lacks_entry || rpc.barrier() == Barrier::Lease {
            core.commits.expedite();
        }
        return ReadIndexResponse {
            result,
            throttled,
            unconfirmed: Some(leader),
        };
    }

    let started = Instant::now();
    let read = tokio::time::timeout_at(deadline_after(rpc.timeout_ms), read_index(core, &parts.terms, rpc.barrier()));
    let result = read.await.unwrap_or(ReadIndex::Retry);
    if rpc.barrier() == Barrier::Quorum {
        core.scheduler.record_wait(readers, Wait::ReadBarrier, started);
    }
    core.commits.expedite();
    ReadIndexResponse {
        result,
        throttled,
        unconfirmed: None,
    }
}

fn deadline_after(timeout_ms: u32) -> Instant {
    Instant::now() + Duration::from_millis(u64::from(timeout_ms))
}

/// Handles a heartbeat, or a leader's probe for the point where the logs diverge.
async fn append_one(parts: &GroupParts, request: AppendEntriesRequest<Types>) -> Option<AppendResponse> {
    let mut results = Box::pin(parts.core.raft.stream_append(stream::iter([request])));
    let result = results.next().await?.ok()?;
    // The leader takes an acknowledgement as a sign that this member can store entries, for example before it removes another voter.
    if result.is_ok() && parts.health.disk.is_log_blocked() {
        return None;
    }
    record_contact(parts, &result);
    Some(append_response(parts, result))
}

fn append_response(parts: &GroupParts, result: AppendResult<Types>) -> AppendResponse {
    AppendResponse {
        tick: parts.freshness.tick(),
        result,
    }
}

/// Records an append's metadata. It is valid for its time even if the sender is a deposed leader.
async fn record_append(parts: &GroupParts, rpc: &AppendRequest, reply: &Responder) {
    parts.retention.advance(rpc.first_needed);
    parts.health.disk.record_append(rpc.request.vote.leader_id.voted_for);
    if let Some(commit) = rpc.commit {
        let applied = parts.core.views.peek().applied();
        parts.freshness.record(commit, applied.map(|applied| applied.index));
    }
    parts.core.follower_lease.renew(rpc.request.vote, reply).await;
}

/// An append that was not rejected for its vote came from the current leader.
fn record_contact(parts: &GroupParts, result: &AppendResult<Types>) {
    if !matches!(result, Err(AppendError::HigherVote(_))) {
        parts.core.record_leader_contact();
    }
}

/// Handles the appends of one connection. Appends with the same stream id form one ordered openraft stream. Once one is rejected, the rest
/// of that stream is dropped: it was sent before the leader knew.
async fn receive_appends(parts: Arc<GroupParts>, mut requests: mpsc::Receiver<(PeerRequest, Responder)>) {
    let mut current: Option<AppendStream> = None;
    while let Some((PeerRequest { body, .. }, reply)) = requests.recv().await {
        let rpc = match AppendRequest::decode(body) {
            Ok(rpc) => rpc,
            Err(error) => {
                tracing::warn!(%error, "cannot decode an append from a member");
                reply.refuse(PeerRefusal::Malformed);
                continue;
            }
        };
        let Some(id) = rpc.stream else {
            reply.refuse(PeerRefusal::Malformed);
            continue;
        };
        record_append(&parts, &rpc, &reply).await;
        let stream = match current.take() {
            Some(stream) if stream.id == id => stream,
            _ => AppendStream::start(&parts, id),
        };
        stream.push(rpc.request, reply).await;
        current = Some(stream);
    }
}

struct AppendStream {
    id: u64,
    requests: mpsc::Sender<AppendEntriesRequest<Types>>,
    replies: mpsc::UnboundedSender<Responder>,
}

impl AppendStream {
    fn start(parts: &Arc<GroupParts>, id: u64) -> Self {
        let (requests, queued) = mpsc::channel(MAX_QUEUED_APPENDS);
        let (replies, pending) = mpsc::unbounded_channel();
        runtime::spawn(run_append_stream(Arc::clone(parts), queued, pending));
        AppendStream { id, requests, replies }
    }

    async fn push(&self, request: AppendEntriesRequest<Types>, reply: Responder) {
        // Queue the reply first, so that it is there when the result arrives. If the stream has ended, both are dropped.
        let _ = self.replies.send(reply);
        let _ = self.requests.send(request).await;
    }
}

async fn run_append_stream(
    parts: Arc<GroupParts>,
    mut queued: mpsc::Receiver<AppendEntriesRequest<Types>>,
    mut pending: mpsc::UnboundedReceiver<Responder>,
) {
    let raft: Raft = parts.core.raft.clone();
    let mut results = Box::pin(raft.stream_append(stream::poll_fn(move |context| queued.poll_recv(context))));
    while let Some(Ok(result)) = results.next().await {
        record_contact(&parts, &result);
        let Some(reply) = pending.recv().await else { return };
        reply.send(append_response(&parts, result).encode());
    }
}
