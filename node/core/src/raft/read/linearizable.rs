//! Linearizable reads, which see every write acknowledged before they started.
//!
//! The leader either confirms its leadership with a quorum (ReadIndex) or trusts its lease. It trusts the lease for half the shortest time in
//! which a quorum votes for no other member, and then needs a quorum again. The read index is its applied index (see
//! `core::commit_gate`), which a follower requests from it. With three voters, that follower completes the quorum (see `follower_check`).
//!
//! A few requests per barrier type are in flight at a time (see `request_window`). Reads that arrive while the window is full share the next
//! request. They cannot share one in flight, whose index may predate them.
//!
//! The request lists the waiting reads per tenant, so that the leader can enforce rate limits across members. Only tenants over their limit
//! are rejected. This costs a few bytes per tenant and round trip, and no extra RPC.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use openraft::{async_runtime::watch::WatchReceiver as _, raft::linearizable_read::LinearizerOption};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::Instant,
};

use super::{
    follower_check,
    learned_commit::LearnedCommit,
    point::{ReadPoint, check_reads},
    request_window::RequestWindow,
    term_check::{TermCheck, term_if_alone},
};
use crate::{
    limits::{
        rate::{PartialGrant, RateExceeded},
        scheduler::{Wait, current_tenant},
    },
    peer::{Lane, RpcMethod},
    raft::{
        core::{
            Core,
            leader::{wait_for_change, wait_until},
            rate_limit::{charge, sync_rate_limit},
        },
        engine::encoding::{Barrier, ReadIndex, ReadIndexRequest, ReadIndexResponse, RpcBody, TenantUsage, Throttled},
        error::ReadError,
    },
    state::TenantId,
};

/// Bounds the size of a request. Further reads share the next one.
const MAX_BATCH_READS: usize = 4_096;

/// A read that waits for a read index.
struct PendingRead {
    /// The tenant to charge; `None` if the read belongs to a request that was already charged.
    payer: Option<TenantId>,
    reply: oneshot::Sender<Result<ReadIndex, RateExceeded>>,
}

/// Queues of reads that wait for a read index.
pub(crate) struct ReadQueues {
    core: Arc<Core>,
    quorum: mpsc::UnboundedSender<PendingRead>,
    lease: mpsc::UnboundedSender<PendingRead>,
}

impl ReadQueues {
    /// Each barrier type has its own queue, so that lease reads never wait for a quorum round. `spawn` starts each queue's batching task,
    /// which ends when the queues are dropped or the group shuts down.
    pub(crate) fn new(core: &Arc<Core>, spawn: impl Fn(BoxFuture<'static, ()>) -> JoinHandle<()>) -> Self {
        let start_queue = |barrier| {
            let (queue, pending) = mpsc::unbounded_channel();
            core.track_tasks([spawn(run_batches(Arc::clone(core), barrier, pending).boxed())]);
            queue
        };
        ReadQueues {
            core: Arc::clone(core),
            quorum: start_queue(Barrier::Quorum),
            lease: start_queue(Barrier::Lease),
        }
    }

    pub(crate) async fn read(&self, barrier: Barrier, payer: Option<TenantId>, deadline: Instant) -> Result<ReadPoint, ReadError> {
        let queue = match barrier {
            Barrier::Quorum => &self.quorum,
            Barrier::Lease => &self.lease,
        };
        // Retries are not charged again.
        let counted = AtomicBool::new(false);
        let get_index = || async {
            // The only voter has no round trip to share.
            if let Some(index) = term_if_alone(&self.core).and_then(|term| self.core.commits.read_index(term)) {
                let stamp_ms = self.core.transport.clock().timestamp();
                return Ok(ReadIndex::At { index, stamp_ms });
            }
            let (sender, result) = oneshot::channel();
            let payer = payer.filter(|_| !counted.swap(true, Relaxed));
            // If the queue has closed with the group, the reply channel is dropped too.
            let _ = queue.send(PendingRead { payer, reply: sender });
            match tokio::time::timeout_at(deadline, result).await {
                Ok(Ok(result)) => result,
                Ok(Err(_)) | Err(_) => Ok(ReadIndex::Retry),
            }
        };
        let started = Instant::now();
        let point = read_point(&self.core, get_index, deadline).await;
        // A barrier that has timed out counts too.
        self.core.read_barrier_latency.record(started.elapsed());
        let point = point?;
        // A lease needs no round trip, so its latency is not comparable.
        if barrier == Barrier::Quorum {
            self.core.scheduler.record_wait(current_tenant(), Wait::ReadBarrier, started);
        }
        Ok(point)
    }

    /// Makes the leader send its commit index now, because a request is about to wait for a follower.
    pub(crate) fn expedite(&self) {
        if self.core.leadership.borrow().is_leader {
            return self.core.commits.expedite();
        }
        // The leader does so for every request with a lease. The queue is closed only if the group has stopped.
        let (reply, _) = oneshot::channel();
        let _ = self.lease.send(PendingRead { payer: None, reply });
    }
}

/// A linearizable read for the group's own tasks. Bypasses the queues of tenant reads.
pub(crate) async fn internal_read(core: &Arc<Core>, deadline: Instant) -> Result<ReadPoint, ReadError> {
    let get_index = || async {
        let response = fetch_read_index(core, &TermCheck::default(), Barrier::Quorum, &[]).await;
        LearnedCommit::default().announce(core, &response);
        Ok(response.result)
    };
    read_point(core, get_index, deadline).await
}

async fn read_point<F>(core: &Core, get_index: impl Fn() -> F, deadline: Instant) -> Result<ReadPoint, ReadError>
where
    F: Future<Output = Result<ReadIndex, RateExceeded>>,
{
    let mut leadership = core.leadership.subscribe();
    loop {
        check_reads(core)?;
        let current = *leadership.borrow_and_update();
        let result = match current.leader {
            Some(leader) if current.is_leader || leader != core.settings.id => get_index().await,
            Some(_) | None => Ok(ReadIndex::Retry),
        };
        let result = result.map_err(ReadError::RateLimited)?;
        if let ReadIndex::At { index, stamp_ms } = result {
            return match tokio::time::timeout_at(deadline, core.views.wait_applied(index)).await {
                Ok(Ok(view)) => Ok(ReadPoint {
                    // Never earlier than the view: after a restart the log may contain a later timestamp than the leader knew.
                    now_ms: stamp_ms.max(view.clock_ms()),
                    view,
                    age: None,
                }),
                Ok(Err(_)) => Err(ReadError::Draining),
                Err(_) => Err(ReadError::Deadline),
            };
        }
        if !wait_for_change(&mut leadership, deadline).await {
            return Err(ReadError::NoLeader);
        }
    }
}

/// On the leader: takes the timestamp first, then confirms leadership. Every member that acknowledges the round receives the timestamp with
/// it, so no later leader uses a lower one. With a lease no member receives it, so an expired record may briefly reappear after a leader
/// change.
pub(crate) async fn read_index(core: &Core, terms: &TermCheck, barrier: Barrier) -> ReadIndex {
    let stamp_ms = core.transport.clock().timestamp();
    let lease = match barrier {
        Barrier::Quorum => Duration::ZERO,
        Barrier::Lease => read_lease(core),
    };
    if lease.is_zero()
        && let Some(term) = terms.confirm(core).await
        && let Some(index) = core.commits.read_index(term)
    {
        return ReadIndex::At { index, stamp_ms };
    }
    heartbeat_read_index(core, lease).await
}

/// The lease that every member honours. A member that has sent no hello has acknowledged nothing, so it does not count.
fn read_lease(core: &Core) -> Duration {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let members = metrics.membership_config.nodes();
    let timeouts = members.filter_map(|(id, _)| core.transport.election_timeout_of(*id));
    core.settings.read_lease(timeouts)
}

/// Like `read_index`, with openraft's lease and heartbeats, which work in every configuration and with every release. Uses a quorum's
/// acknowledgement that is younger than `max_age`, and otherwise waits for a new one.
pub(crate) async fn heartbeat_read_index(core: &Core, max_age: Duration) -> ReadIndex {
    let stamp_ms = core.transport.clock().timestamp();
    let option = LinearizerOption::new(Some(max_age), core.silence.allows_heartbeats());
    match core.raft.get_read_log_id(option).await {
        Ok((read, _)) => ReadIndex::At {
            index: core.commits.read_index(read.log_id().leader_id.term).unwrap_or(read.index()),
            stamp_ms,
        },
        Err(_) => ReadIndex::Retry,
    }
}

/// Repeatedly fetches one read index for all waiting reads.
async fn run_batches(core: Arc<Core>, barrier: Barrier, mut pending: mpsc::UnboundedReceiver<PendingRead>) {
    let terms = TermCheck::default();
    let commit = LearnedCommit::default();
    let mut window = RequestWindow::new(Instant::now());
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(succeeded) = in_flight.next() => {
                if let Some(started) = succeeded {
                    window.record(started, Instant::now());
                }
            }
            first = pending.recv(), if in_flight.len() < window.size() => {
                let Some(first) = first else { return };
                let readers = collect_batch(first, &mut pending).await;
                in_flight.push(serve_batch(&core, &terms, &commit, barrier, readers));
            }
        }
    }
}

async fn collect_batch(first: PendingRead, pending: &mut mpsc::UnboundedReceiver<PendingRead>) -> Vec<PendingRead> {
    let mut readers = vec![first];
    // Let all ready requests join this batch. The leader's threads respond faster than readers can enqueue, and a small round costs as
    // much as a large one.
    tokio::task::yield_now().await;
    while readers.len() < MAX_BATCH_READS
        && let Ok(next) = pending.try_recv()
    {
        readers.push(next);
    }
    readers
}

/// Returns the time at which the request began, if it got an index.
async fn serve_batch(
    core: &Arc<Core>,
    terms: &TermCheck,
    commit: &LearnedCommit,
    barrier: Barrier,
    readers: Vec<PendingRead>,
) -> Option<Instant> {
    let started = Instant::now();
    let response = fetch_read_index(core, terms, barrier, &readers).await;
    commit.announce(core, &response);

    let ReadIndexResponse { result, throttled, .. } = response;
    let mut throttled = allowances(core, throttled);
    for PendingRead { payer, reply: reader } in readers {
        let refused = payer.and_then(|payer| throttled.get_mut(&payer)).and_then(Allowance::take_one);
        // A reader whose deadline has passed has dropped its receiver.
        let _ = reader.send(refused.map_or(Ok(result), Err));
    }
    (result != ReadIndex::Retry).then_some(started)
}

/// The number of a throttled tenant's reads that may still use a read index.
struct Allowance {
    allowed: u64,
    over: RateExceeded,
}

impl Allowance {
    /// Consumes one read. Returns the rejection if none is left.
    fn take_one(&mut self) -> Option<RateExceeded> {
        let refused = self.allowed == 0;
        self.allowed = self.allowed.saturating_sub(1);
        refused.then_some(self.over)
    }
}

fn allowances(core: &Core, throttled: Vec<Throttled>) -> BTreeMap<TenantId, Allowance> {
    let entries = throttled.into_iter().map(|Throttled { tenant, allowed, wait_us }| {
        let retry_after = Duration::from_micros(wait_us);
        (
            TenantId(tenant),
            Allowance {
                allowed,
                over: RateExceeded { retry_after },
            },
        )
    });
    entries
        .inspect(|(tenant, allowance)| sync_rate_limit(core, *tenant, allowance.over))
        .collect()
}

/// Sums the reads per tenant, and adds the response bytes not yet reported to the leader.
fn tenant_usage(core: &Core, readers: &[PendingRead]) -> Vec<TenantUsage> {
    let mut payers: Vec<TenantId> = readers.iter().filter_map(|reader| reader.payer).collect();
    payers.sort_unstable();
    let of_tenant = |reads: &[TenantId]| {
        let tenant = *reads.first()?;
        Some(TenantUsage {
            tenant: tenant.0,
            requests: reads.len() as u64,
            bytes: core.rates.take_deferred(tenant),
        })
    };
    payers.chunk_by(|one, other| one == other).filter_map(of_tenant).collect()
}

/// On the leader: charges another member's reads, and returns the tenants that are over their rate limit.
pub(crate) fn charge_reads(core: &Core, usage: &[TenantUsage]) -> Vec<Throttled> {
    let throttle = |&TenantUsage { tenant, requests, bytes }: &TenantUsage| {
        let PartialGrant {
            granted: allowed,
            exceeded,
        } = charge(core, TenantId(tenant), requests, bytes).err()?;
        let wait_us = u64::try_from(exceeded.retry_after.as_micros()).unwrap_or(u64::MAX).max(1);
        Some(Throttled { tenant, allowed, wait_us })
    };
    usage.iter().filter_map(throttle).collect()
}

async fn fetch_read_index(core: &Core, terms: &TermCheck, barrier: Barrier, readers: &[PendingRead]) -> ReadIndexResponse {
    let current = *core.leadership.borrow();
    let mut leadership = core.leadership.subscribe();
    if current.is_leader {
        return tokio::select! {
            biased;
            response = read_index(core, terms, barrier) => response.into(),
            () = wait_until(&mut leadership, |latest| *latest != current) => ReadIndex::Retry.into(),
        };
    }
    let Some(peer) = current.leader.and_then(|leader| core.address_of(leader)) else {
        return ReadIndex::Retry.into();
    };
    let timeout = core.settings.grace();
    let request = ReadIndexRequest {
        timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        barrier: barrier.into(),
        usage: tenant_usage(core, readers),
        checks_term: true,
        last_index: core.wal.last().map_or(0, |last| last.index),
    };
    let response = tokio::select! {
        biased;
        response = core.transport.call(&peer, Lane::Calls, RpcMethod::ReadIndex, request.encode(), Instant::now() + timeout) => response.ok(),
        () = wait_until(&mut leadership, |latest| latest.leader != Some(peer.id)) => None,
    };
    response
        .and_then(|body| ReadIndexResponse::decode(body).ok())
        .map_or_else(|| ReadIndex::Retry.into(), |response| follower_check::confirm(core, response))
}
