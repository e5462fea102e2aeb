//! openraft's network layer, implemented on the peer transport.
//!
//! openraft creates one client per purpose: replication, heartbeats, and short-lived ones for votes. Entries are pipelined on the log lane.
//! Everything else uses the control lane, where it never waits behind a large message.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Mutex, PoisonError,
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
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use tokio::time::Instant;

use super::{
    engine::{
        encoding::{AppendRequest, AppendResponse, RpcBody, WireError},
        snapshot::{Snapshot, SnapshotContents},
        types::{Member, Types, Vote},
    },
    maintenance::purge_log::LogRetention,
    read::freshness::{Freshness, LastTick},
    snapshot::transfers::SnapshotTransfers,
};
use crate::peer::{CallError, Lane, PeerAddress, PendingResponse, RpcMethod, Transport};

/// Limit on appends in flight to one follower: one being stored and one in transit.
const MAX_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT_BYTES: usize = 16 << 20;
/// Below this many bytes in flight, no further append is sent, and new entries accumulate for the next one. Otherwise a busy leader would
/// send many tiny appends, each costing the follower a flush, a response and several context switches.
const MIN_PIPELINE_BYTES: usize = 64 << 10;
/// An append that takes longer is retried.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);

type Error = RPCError<Types>;

/// Factory of per-member clients.
pub(super) struct RaftNetwork(Arc<Shared>);

/// State shared by all clients.
struct Shared {
    transport: Transport,
    streams: AtomicU64,
    freshness: Arc<Freshness>,
    retention: Arc<LogRetention>,
    /// The latest tick received from each follower, shared by all clients of that follower.
    last_ticks: Mutex<BTreeMap<u64, LastTick>>,
    transfers: Arc<SnapshotTransfers>,
}

impl RaftNetwork {
    pub(super) fn new(
        transport: Transport,
        freshness: Arc<Freshness>,
        retention: Arc<LogRetention>,
        transfers: Arc<SnapshotTransfers>,
    ) -> Self {
        RaftNetwork(Arc::new(Shared {
            transport,
            freshness,
            retention,
            last_ticks: Mutex::default(),
            transfers,
            streams: AtomicU64::new(1),
        }))
    }

    fn client(&self, target: u64, node: &Member, lane: Lane) -> Client {
        let mut last_ticks = self.0.last_ticks.lock().unwrap_or_else(PoisonError::into_inner);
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
    fn encode_append(&self, stream: Option<u64>, request: AppendEntriesRequest<Types>) -> Bytes {
        let append = AppendRequest {
            stream,
            commit: self.shared.freshness.commit_info(&self.last_tick),
            first_needed: self.shared.retention.first_needed(),
            request,
        };
        append.encode()
    }

    fn record_response(&self, AppendResponse { tick, result }: AppendResponse) -> StreamAppendResult<Types> {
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

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, Error> {
        let body = self.encode_append(None, request);
        let response = self.call(RpcMethod::Append, body, &option, RPCTypes::AppendEntries).await?;
        Ok(AppendEntriesResponse::from(self.record_response(response)))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<Types>, Error>>, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.lane != Lane::Log {
            return stream_append_sequential(self, input, option);
        }
        let stream_id = self.shared.streams.fetch_add(1, Ordering::Relaxed);
        let pipeline = Pipeline {
            client: self,
            stream_id,
            input: Some(input),
            in_flight: VecDeque::new(),
            bytes: 0,
        };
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
        self.call(RpcMethod::PreVote, request.encode(), &option, RPCTypes::Vote).await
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

/// The appends in flight to one follower. They are sent as openraft produces them, and complete in order.
struct Pipeline<'s, S> {
    client: &'s Client,
    stream_id: u64,
    /// `None` once openraft's stream has ended.
    input: Option<S>,
    in_flight: VecDeque<InFlightAppend>,
    bytes: usize,
}

struct InFlightAppend {
    pending: PendingResponse,
    bytes: usize,
    deadline: Instant,
}

impl<S> Pipeline<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    /// Returns the next response, or `None` once the input has ended and every append has completed.
    async fn next(&mut self) -> Option<Result<StreamAppendResult<Types>, Error>> {
        loop {
            let has_capacity = self.in_flight.len() < MAX_IN_FLIGHT && (MIN_PIPELINE_BYTES..MAX_IN_FLIGHT_BYTES).contains(&self.bytes);
            let next_request = match (&mut self.input, self.in_flight.front_mut()) {
                (Some(input), None) => input.next().await,
                (Some(input), Some(front)) if has_capacity => tokio::select! {
                    biased;
                    response = &mut front.pending => return Some(self.complete(response)),
                    next_request = input.next() => next_request,
                    () = tokio::time::sleep_until(front.deadline) => return Some(Err(self.timeout_error())),
                },
                (_, Some(front)) => {
                    return Some(match tokio::time::timeout_at(front.deadline, &mut front.pending).await {
                        Ok(response) => self.complete(response),
                        Err(_) => Err(self.timeout_error()),
                    });
                }
                (None, None) => return None,
            };
            match next_request {
                Some(request) => {
                    if let Err(error) = self.send(request).await {
                        return Some(Err(error));
                    }
                }
                None => self.input = None,
            }
        }
    }

    async fn send(&mut self, request: AppendEntriesRequest<Types>) -> Result<(), Error> {
        let Client { shared, peer, .. } = self.client;
        // openraft defers the leader's purge, which all other members have already done, until this stream ends.
        let first = request.prev_log_id.map_or(0, |previous| previous.index + 1);
        if !shared.retention.may_send(first) {
            return Err(RPCError::Unreachable(Unreachable::new(&TooFarBehind)));
        }
        let body = self.client.encode_append(Some(self.stream_id), request);
        let bytes = body.len();
        let deadline = Instant::now() + APPEND_TIMEOUT;
        let sent = shared.transport.send(peer, Lane::Log, RpcMethod::Append, body).await;
        let pending = sent.map_err(|error| self.error(error))?;
        self.bytes += bytes;
        self.in_flight.push_back(InFlightAppend { pending, bytes, deadline });
        Ok(())
    }

    fn complete(&mut self, response: Result<Bytes, CallError>) -> Result<StreamAppendResult<Types>, Error> {
        if let Some(append) = self.in_flight.pop_front() {
            self.bytes -= append.bytes;
        }
        let response = response.map_err(|error| self.error(error))?;
        Ok(self.client.record_response(AppendResponse::decode(response).map_err(decode_error)?))
    }

    fn timeout_error(&self) -> Error {
        let target = self.client.peer.id;
        self.error(CallError::TimedOut { target })
    }

    fn error(&self, error: CallError) -> Error {
        self.client.error(error, RPCTypes::AppendEntries, APPEND_TIMEOUT)
    }
}
