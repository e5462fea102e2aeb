//! openraft's network layer, implemented on the peer transport.
//!
//! openraft creates one client per purpose: replication, heartbeats, and short-lived ones for votes. Entries are pipelined on the log lane.
//! Everything else uses the control lane, where it never waits behind a large message.

mod commit_pacer;
mod pipeline;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    OptionalSend,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio::time::Instant;

use self::{
    commit_pacer::CommitPacer,
    pipeline::{Follower, Pipeline, SentAppend},
};
use super::{
    core::commit_gate::CommitGate,
    engine::{
        encoding::{AppendRequest, AppendResponse, CommitInfo, RpcBody, WireError},
        snapshot::{Snapshot, SnapshotContents},
        types::{LogId, Member, Types, Vote},
    },
    maintenance::purge_log::LogRetention,
    read::freshness::{Freshness, LastTick},
    snapshot::transfers::SnapshotTransfers,
};
use crate::{
    locked::Locked,
    peer::{CallError, Lane, PeerAddress, RpcMethod, Transport},
};

/// An append that takes longer is retried.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);

type Error = RPCError<Types>;

/// Factory of per-member clients.
pub(super) struct RaftNetwork(Arc<Shared>);

/// State shared by all clients.
struct Shared {
    transport: Transport,
    streams: AtomicU64,
    commits: CommitGate,
    freshness: Arc<Freshness>,
    retention: Arc<LogRetention>,
    /// The latest tick received from each follower, shared by all clients of that follower.
    last_ticks: Locked<BTreeMap<u64, LastTick>>,
    transfers: Arc<SnapshotTransfers>,
}

impl RaftNetwork {
    pub(super) fn new(
        transport: Transport,
        commits: CommitGate,
        freshness: Arc<Freshness>,
        retention: Arc<LogRetention>,
        transfers: Arc<SnapshotTransfers>,
    ) -> Self {
        RaftNetwork(Arc::new(Shared {
            transport,
            commits,
            freshness,
            retention,
            last_ticks: Locked::default(),
            transfers,
            streams: AtomicU64::new(1),
        }))
    }

    fn client(&self, target: u64, node: &Member, lane: Lane) -> Client {
        let mut last_ticks = self.0.last_ticks.lock();
        Client {
            shared: Arc::clone(&self.0),
            peer: node.peer_address(target),
            lane,
            last_tick: Arc::clone(last_ticks.entry(target).or_default()),
        }
    }
}

impl RaftNetworkFactory<Types> for RaftNetwork {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &Member) -> Client {
        self.client(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Client {
        self.client(target, node, Lane::Control)
    }
}

/// A client for one member and one purpose.
pub(super) struct Client {
    shared: Arc<Shared>,
    peer: PeerAddress,
    /// The lane for appends. All other RPCs use the control lane.
    lane: Lane,
    last_tick: LastTick,
}

impl Client {
    fn encode_append(&self, stream: Option<u64>, mut request: AppendEntriesRequest<Types>) -> Bytes {
        request.leader_commit = self.shared.commits.limit(request.leader_commit);
        let commit = self.shared.freshness.commit_info(&self.last_tick);
        // No write beyond the read index was acknowledged, so a follower that lacks those entries is not stale.
        let acknowledged = self.shared.commits.read_index(request.vote.leader_id.term);
        let append = AppendRequest {
            stream,
            commit: commit.map(|commit| CommitInfo {
                index: acknowledged.unwrap_or(commit.index),
                ..commit
            }),
            first_needed: self.shared.retention.first_needed(),
            request,
        };
        append.encode()
    }

    fn record_response(&self, AppendResponse { tick, result }: AppendResponse) -> AppendResult<Types> {
        self.last_tick.store(tick, Ordering::Release);
        result
    }

    async fn call<A: RpcBody>(&self, method: RpcMethod, body: Bytes, option: &RPCOption, action: RPCTypes) -> Result<A, Error> {
        let timeout = option.hard_ttl();
        let response = self
            .shared
            .transport
            .call(&self.peer, Lane::Control, method, body, Instant::now() + timeout);
        let response = response.await.map_err(|error| self.error(error, action, timeout))?;
        A::decode(response).map_err(decode_error)
    }

    fn error(&self, error: CallError, action: RPCTypes, timeout: Duration) -> Error {
        match error {
            CallError::TimedOut { target } => RPCError::Timeout(Timeout {
                action,
                id: self.shared.transport.id(),
                target,
                timeout,
            }),
            CallError::Disconnected { .. } => RPCError::Network(NetworkError::new(&error)),
            // openraft backs off before it retries.
            CallError::Unreachable { .. } | CallError::OtherShard { .. } | CallError::Refused { .. } => {
                RPCError::Unreachable(Unreachable::new(&error))
            }
        }
    }
}

fn decode_error(error: WireError) -> Error {
    RPCError::Network(NetworkError::new(&error))
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotContents;

    async fn append_entries(&mut self, request: AppendEntriesRequest<Types>, option: RPCOption) -> Result<AppendResult<Types>, Error> {
        let body = self.encode_append(None, request);
        let response = self.call(RpcMethod::Append, body, &option, RPCTypes::AppendEntries).await?;
        Ok(self.record_response(response))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, Error>>, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.lane != Lane::Log {
            return stream_append_sequential(self, input, option);
        }
        let id = self.shared.streams.fetch_add(1, Ordering::Relaxed);
        let pipeline = Pipeline::new(
            AppendStream { client: self, id },
            input,
            CommitPacer::new(self.shared.commits.awaited()),
        );
        let responses = stream::unfold(Some(pipeline), |pipeline| async move {
            let mut pipeline = pipeline?;
            let item = pipeline.next().await?;
            // After a conflict, a higher vote or an error, the appends still in flight are meaningless.
            let next_state = matches!(item, Ok(Ok(_))).then_some(pipeline);
            Some((item, next_state))
        });
        async move { Ok(responses.boxed()) }.boxed()
    }

    async fn vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, Error> {
        self.call(RpcMethod::Vote, request.encode(), &option, RPCTypes::Vote).await
    }

    /// Unlike openraft's default, an unreachable member does not count as granting the vote. Otherwise a partitioned member would reach a
    /// quorum by itself and raise its term.
    async fn pre_vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, Error> {
        self.call(RpcMethod::PreVote, request.encode(), &option, RPCTypes::PreVote).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = self.shared.transfers.send(&self.shared.transport, &self.peer, vote, snapshot);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                // openraft backs off, then retries with a newer view.
                Err(error) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, Error> {
        let body = request.encode();
        self.call(RpcMethod::TransferLeader, body, &option, RPCTypes::TransferLeader).await
    }
}

/// Ends a replication stream whose entries are about to be purged.
#[derive(Debug, thiserror::Error)]
#[error("the member is further behind than the log retention allows, and is sent a snapshot")]
struct TooFarBehind;

/// One replication stream of a client.
#[derive(Clone, Copy)]
struct AppendStream<'s> {
    client: &'s Client,
    id: u64,
}

impl<'s> Follower<'s> for AppendStream<'s> {
    fn send(&self, request: AppendEntriesRequest<Types>) -> BoxFuture<'s, Result<SentAppend<'s>, Error>> {
        self.append(request).boxed()
    }

    fn limit(&self, committed: Option<LogId>) -> Option<LogId> {
        self.client.shared.commits.limit(committed)
    }

    fn wait_allowed(&self, index: u64) -> BoxFuture<'s, ()> {
        self.client.shared.commits.wait_allowed(index).boxed()
    }
}

impl<'s> AppendStream<'s> {
    async fn append(self, request: AppendEntriesRequest<Types>) -> Result<SentAppend<'s>, Error> {
        let client = self.client;
        let Client { shared, peer, .. } = client;
        // openraft defers the leader's purge, which all other members have already done, until this stream ends.
        let first = request.prev_log_id.map_or(0, |previous| previous.index + 1);
        if !shared.retention.may_send(first) {
            return Err(RPCError::Unreachable(Unreachable::new(&TooFarBehind)));
        }
        let body = client.encode_append(Some(self.id), request);
        let bytes = body.len();
        let deadline = Instant::now() + APPEND_TIMEOUT;
        let to_error = move |error| client.error(error, RPCTypes::AppendEntries, APPEND_TIMEOUT);
        let sent = shared.transport.send(peer, Lane::Log, RpcMethod::Append, body).await;
        let pending = sent.map_err(to_error)?;
        let outcome = async move {
            let response = tokio::time::timeout_at(deadline, pending).await;
            let response = response.unwrap_or(Err(CallError::TimedOut { target: peer.id })).map_err(to_error)?;
            Ok(client.record_response(AppendResponse::decode(response).map_err(decode_error)?))
        };
        Ok(SentAppend {
            outcome: outcome.boxed(),
            bytes,
        })
    }
}
