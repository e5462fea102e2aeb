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
    limits::rate::{Over, Short},
    peer::{Lane, Method},
    raft::{
        core::{
            Core,
            charge::{charge, take_over},
            leader::{until, wait_for_change},
        },
        engine::encoding::{Barrier, Body, ReadAnswer, ReadCall, ReadsAnswer, Refused, Spent},
        error::ReadError,
    },
    state::TenantId,
};

/// How many reads share a question: it bounds how long the question is. The others share the next one.
const READERS: usize = 4_096;

/// A read that waits for the leader's word.
struct Asked {
    /// Whom it counts for; none when it is a part of a request that has been counted.
    payer: Option<TenantId>,
    answer: oneshot::Sender<Result<ReadAnswer, Over>>,
}

/// Reads that wait for the leader's word.
pub(crate) struct Queues {
    core: Arc<Core>,
    quorum: mpsc::UnboundedSender<Asked>,
    lease: mpsc::UnboundedSender<Asked>,
}

impl Queues {
    /// Two queues, so that no read that trusts the lease waits for a round; `spawn` says where the tasks run that ask for all that wait in
    /// one. They end with the queues, or with the group.
    pub(crate) fn new(core: &Arc<Core>, spawn: impl Fn(BoxFuture<'static, ()>) -> JoinHandle<()>) -> Self {
        let asked_for = |barrier| {
            let (queue, waiting) = mpsc::unbounded_channel();
            core.own([spawn(ask_for_reads(Arc::clone(core), barrier, waiting).boxed())]);
            queue
        };
        Queues {
            core: Arc::clone(core),
            quorum: asked_for(Barrier::Quorum),
            lease: asked_for(Barrier::Lease),
        }
    }

    pub(crate) async fn read(&self, barrier: Barrier, payer: Option<TenantId>, deadline: Instant) -> Result<ReadPoint, ReadError> {
        let queue = match barrier {
            Barrier::Quorum => &self.quorum,
            Barrier::Lease => &self.lease,
        };
        // What is asked again counts once.
        let counted = AtomicBool::new(false);
        let ask = || async {
            let (asked, answer) = oneshot::channel();
            let payer = payer.filter(|_| !counted.swap(true, Relaxed));
            // The queue ends with the group, and then the answer does not come.
            let _ = queue.send(Asked { payer, answer: asked });
            match tokio::time::timeout_at(deadline, answer).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) | Err(_) => Ok(ReadAnswer::Again),
            }
        };
        read_point(&self.core, ask, deadline).await
    }
}

/// For the group's own tasks: not in a queue with tenants' reads.
pub(crate) async fn own_read(core: &Core, deadline: Instant) -> Result<ReadPoint, ReadError> {
    let ask = || async { Ok(ask_leader(core, Barrier::Quorum, &[]).await.answer) };
    read_point(core, ask, deadline).await
}

async fn read_point<F>(core: &Core, ask: impl Fn() -> F, deadline: Instant) -> Result<ReadPoint, ReadError>
where
    F: Future<Output = Result<ReadAnswer, Over>>,
{
    let mut leadership = core.leadership.subscribe();
    loop {
        check_reads(core)?;
        let known = *leadership.borrow_and_update();
        let answer = match known.leader {
            Some(leader) if known.own || leader != core.settings.id => ask().await,
            Some(_) | None => Ok(ReadAnswer::Again),
        };
        let answer = answer.map_err(ReadError::RateLimited)?;
        if let ReadAnswer::At { index, stamp_ms } = answer {
            return match tokio::time::timeout_at(deadline, core.views.wait_applied(index)).await {
                Ok(Ok(view)) => Ok(ReadPoint {
                    // Not before what is in the view: after a restart the log may know a later stamp than the leader did.
                    now_ms: stamp_ms.max(view.stamp_ms()),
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
pub(crate) async fn read_index(core: &Core, barrier: Barrier) -> ReadAnswer {
    let stamp_ms = core.transport.clock().stamp();
    let oldest = match barrier {
        Barrier::Quorum => Duration::ZERO,
        Barrier::Lease => core.settings.lease() / 2,
    };
    let option = LinearizerOption::new(Some(oldest), core.silence.allows_heartbeats());
    match core.raft.get_read_log_id(option).await {
        Ok((read, _)) => ReadAnswer::At {
            index: read.index(),
            stamp_ms,
        },
        Err(_) => ReadAnswer::Again,
    }
}

/// Asks the leader for all reads that wait, again and again.
async fn ask_for_reads(core: Arc<Core>, barrier: Barrier, mut waiting: mpsc::UnboundedReceiver<Asked>) {
    while let Some(first) = waiting.recv().await {
        let mut readers = vec![first];
        // Behind every request that is ready now, so that its question goes with this one: the leader's threads answer sooner than the readers'
        // can ask, and small rounds cost as much as large ones.
        tokio::task::yield_now().await;
        while readers.len() < READERS
            && let Ok(next) = waiting.try_recv()
        {
            readers.push(next);
        }
        let ReadsAnswer { answer, over } = ask_leader(&core, barrier, &readers).await;
        let mut over = taken_over(&core, over);
        for Asked { payer, answer: reader } in readers {
            let refused = payer.and_then(|payer| over.get_mut(&payer)).and_then(Left::one);
            // A reader whose deadline has passed is gone.
            let _ = reader.send(refused.map_or(Ok(answer), Err));
        }
    }
}

/// What a tenant's reads may still have of an answer.
struct Left {
    served: u64,
    over: Over,
}

impl Left {
    /// Takes one; a refusal when there is none left.
    fn one(&mut self) -> Option<Over> {
        let refused = self.served == 0;
        self.served = self.served.saturating_sub(1);
        refused.then_some(self.over)
    }
}

fn taken_over(core: &Core, refused: Vec<Refused>) -> BTreeMap<TenantId, Left> {
    let each = refused.into_iter().map(|Refused { tenant, served, wait_us }| {
        let wait = Duration::from_micros(wait_us);
        (
            TenantId(tenant),
            Left {
                served,
                over: Over { wait },
            },
        )
    });
    each.inspect(|(tenant, left)| take_over(core, *tenant, left.over)).collect()
}

/// What the readers count for, each tenant once, with what was kept of it since the last call.
fn spent(core: &Core, readers: &[Asked]) -> Vec<Spent> {
    let mut payers: Vec<TenantId> = readers.iter().filter_map(|reader| reader.payer).collect();
    payers.sort_unstable();
    let of_tenant = |reads: &[TenantId]| {
        let tenant = *reads.first()?;
        Some(Spent {
            tenant: tenant.0,
            requests: reads.len() as u64,
            bytes: core.rates.kept(tenant),
        })
    };
    payers.chunk_by(|one, other| one == other).filter_map(of_tenant).collect()
}

/// On the leader: the tenants that may not have all reads that another member asks for.
pub(crate) fn over_rate(core: &Core, spent: &[Spent]) -> Vec<Refused> {
    let refused = |&Spent { tenant, requests, bytes }: &Spent| {
        let Short { served, over } = charge(core, TenantId(tenant), requests, bytes).err()?;
        let wait_us = u64::try_from(over.wait.as_micros()).unwrap_or(u64::MAX).max(1);
        Some(Refused { tenant, served, wait_us })
    };
    spent.iter().filter_map(refused).collect()
}

async fn ask_leader(core: &Core, barrier: Barrier, readers: &[Asked]) -> ReadsAnswer {
    let only = |answer| ReadsAnswer { answer, over: Vec::new() };
    let known = *core.leadership.borrow();
    let mut leadership = core.leadership.subscribe();
    if known.own {
        return tokio::select! {
            biased;
            answer = read_index(core, barrier) => only(answer),
            () = until(&mut leadership, |now| *now != known) => only(ReadAnswer::Again),
        };
    }
    let Some(peer) = known.leader.and_then(|leader| core.address_of(leader)) else {
        return only(ReadAnswer::Again);
    };
    let patience = core.settings.grace();
    let call = ReadCall {
        patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
        barrier: barrier.into(),
        spent: spent(core, readers),
    };
    let answer = tokio::select! {
        biased;
        answer = core.transport.call(&peer, Lane::Calls, Method::ReadIndex, call.encode(), Instant::now() + patience) => answer.ok(),
        () = until(&mut leadership, |now| now.leader != Some(peer.id)) => None,
    };
    answer
        .and_then(|body| ReadsAnswer::decode(body).ok())
        .unwrap_or_else(|| only(ReadAnswer::Again))
}
