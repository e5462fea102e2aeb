//! Reads that contain everything acknowledged before them. In: a wish to read, with a deadline. Out: a point to read at.
//!
//! Such a read goes through the leader. The leader makes sure with a quorum that it still
//! leads (ReadIndex), or trusts its lease: half of the time for which a quorum votes for no other member, so that it is over before the others'
//! is even if their clocks run up to twice as fast. A follower asks the leader. Either way one question of each sort is under way at a time:
//! reads that come meanwhile share the next one, so however many readers there are, the group is asked once per round trip. They may not
//! share the one under way: it may have been answered before they came.
//!
//! The question says whose reads wait, each tenant once, so the leader counts them with those that come by other members. Who is over its rate
//! is left out of the answer, and the others get theirs: it costs a few bytes per tenant and round trip, and no call.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use openraft::raft::linearizable_read::LinearizerOption;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::Instant,
};

use super::point::{ReadPoint, check_reads};
use crate::{
    limits::rate::{PartialGrant, RateExceeded},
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

/// How many reads share a question: it bounds how long the question is. The others share the next one.
const MAX_BATCH_READS: usize = 4_096;

/// A read that waits for the leader's word.
struct PendingRead {
    /// Whom it counts for; none when it is a part of a request that has been counted.
    payer: Option<TenantId>,
    reply: oneshot::Sender<Result<ReadIndex, RateExceeded>>,
}

/// Reads that wait for the leader's word.
pub(crate) struct ReadQueues {
    core: Arc<Core>,
    quorum: mpsc::UnboundedSender<PendingRead>,
    lease: mpsc::UnboundedSender<PendingRead>,
}

impl ReadQueues {
    /// Two queues, so that no read that trusts the lease waits for a round; `spawn` says where the tasks run that ask for all that wait in
    /// one. They end with the queues, or with the group.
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
        // What is asked again counts once.
        let counted = AtomicBool::new(false);
        let get_index = || async {
            let (sender, result) = oneshot::channel();
            let payer = payer.filter(|_| !counted.swap(true, Relaxed));
            // The queue ends with the group, and then the answer does not come.
            let _ = queue.send(PendingRead { payer, reply: sender });
            match tokio::time::timeout_at(deadline, result).await {
                Ok(Ok(result)) => result,
                Ok(Err(_)) | Err(_) => Ok(ReadIndex::Retry),
            }
        };
        read_point(&self.core, get_index, deadline).await
    }
}

/// For the group's own tasks: not in a queue with tenants' reads.
pub(crate) async fn internal_read(core: &Core, deadline: Instant) -> Result<ReadPoint, ReadError> {
    let get_index = || async { Ok(fetch_read_index(core, Barrier::Quorum, &[]).await.result) };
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
                    // Not before what is in the view: after a restart the log may know a later stamp than the leader did.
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

/// On the leader: the stamp first, then the round that shows that this member still led after the stamp. Every member that grants the
/// round has heard the stamp with it, so no later leader stamps below it. (By the lease no member has heard it: a record that is absent
/// for having expired may be there again for a moment after the leader has been replaced.)
pub(crate) async fn read_index(core: &Core, barrier: Barrier) -> ReadIndex {
    let stamp_ms = core.transport.clock().timestamp();
    let max_age = match barrier {
        Barrier::Quorum => Duration::ZERO,
        Barrier::Lease => core.settings.lease() / 2,
    };
    let option = LinearizerOption::new(Some(max_age), core.silence.allows_heartbeats());
    match core.raft.get_read_log_id(option).await {
        Ok((read, _)) => ReadIndex::At {
            index: read.index(),
            stamp_ms,
        },
        Err(_) => ReadIndex::Retry,
    }
}

/// Asks the leader for all reads that wait, again and again.
async fn run_batches(core: Arc<Core>, barrier: Barrier, mut pending: mpsc::UnboundedReceiver<PendingRead>) {
    while let Some(first) = pending.recv().await {
        let mut readers = vec![first];
        // Behind every request that is ready now, so that its question goes with this one: the leader's threads answer sooner than the readers'
        // can ask, and small rounds cost as much as large ones.
        tokio::task::yield_now().await;
        while readers.len() < MAX_BATCH_READS
            && let Ok(next) = pending.try_recv()
        {
            readers.push(next);
        }
        let ReadIndexResponse { result, throttled } = fetch_read_index(&core, barrier, &readers).await;
        let mut throttled = allowances(&core, throttled);
        for PendingRead { payer, reply: reader } in readers {
            let refused = payer.and_then(|payer| throttled.get_mut(&payer)).and_then(Allowance::take_one);
            // A reader whose deadline has passed is gone.
            let _ = reader.send(refused.map_or(Ok(result), Err));
        }
    }
}

/// What a tenant's reads may still have of an answer.
struct Allowance {
    allowed: u64,
    over: RateExceeded,
}

impl Allowance {
    /// Takes one; a refusal when there is none left.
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

/// What the readers count for, each tenant once, with what was kept of it since the last call.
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

/// On the leader: the tenants that may not have all reads that another member asks for.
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

async fn fetch_read_index(core: &Core, barrier: Barrier, readers: &[PendingRead]) -> ReadIndexResponse {
    let unthrottled = |response| ReadIndexResponse {
        result: response,
        throttled: Vec::new(),
    };
    let current = *core.leadership.borrow();
    let mut leadership = core.leadership.subscribe();
    if current.is_leader {
        return tokio::select! {
            biased;
            response = read_index(core, barrier) => unthrottled(response),
            () = wait_until(&mut leadership, |latest| *latest != current) => unthrottled(ReadIndex::Retry),
        };
    }
    let Some(peer) = current.leader.and_then(|leader| core.address_of(leader)) else {
        return unthrottled(ReadIndex::Retry);
    };
    let timeout = core.settings.grace();
    let request = ReadIndexRequest {
        timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        barrier: barrier.into(),
        usage: tenant_usage(core, readers),
    };
    let response = tokio::select! {
        biased;
        response = core.transport.call(&peer, Lane::Calls, RpcMethod::ReadIndex, request.encode(), Instant::now() + timeout) => response.ok(),
        () = wait_until(&mut leadership, |latest| latest.leader != Some(peer.id)) => None,
    };
    response
        .and_then(|body| ReadIndexResponse::decode(body).ok())
        .unwrap_or_else(|| unthrottled(ReadIndex::Retry))
}
