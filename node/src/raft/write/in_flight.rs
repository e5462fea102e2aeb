//! Entries that openraft has and has not answered. In: groups of writes with the term that they were proposed in, openraft's answers, news
//! of the leadership, the time. Out: each write's own answer, or the word that it is unknown. Absent: what waits (`queue`).
//!
//! openraft answers when an entry is applied or overwritten, which may be never. So an answer is awaited beside the write's deadline and
//! beside the loss of the leadership that it was proposed under; after such a loss it has the time of an election to come all the same (a
//! new leader commits what the old one had replicated), and is unknown then.

use std::{
    collections::BTreeMap,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use kvfleet_api::error::Outcome;
use openraft::{errors::ClientWriteError, raft::ClientWriteResult};
use tokio::{sync::oneshot, time::Instant};

use super::queue::{QueuedCommand, Responder};
use crate::raft::core::leader::Leadership;
use crate::raft::engine::{encoding::ProposeAttempt, types::Types};
use crate::raft::error::ProposeError;

/// What openraft says of an entry; an error when it says nothing and never will.
pub(super) type WriteResult = Result<ClientWriteResult<Types>, oneshot::error::RecvError>;

/// The entries under way.
#[derive(Default)]
pub(super) struct InFlight {
    batches: BTreeMap<u64, Batch>,
    pending: FuturesUnordered<Pending>,
    next_id: u64,
    /// How many entries keep the next ones back, and their bytes: not those whose leadership is lost, which may never be answered.
    pub(super) active: usize,
    pub(super) active_bytes: usize,
}

struct Batch {
    term: u64,
    bytes: usize,
    /// Until when an answer is waited for, once the leadership is lost.
    grace_until: Option<Instant>,
    writes: Vec<Write>,
}

struct Write {
    deadline: Instant,
    /// None when it has been answered.
    responder: Option<Responder>,
}

struct Pending {
    id: u64,
    result: oneshot::Receiver<ClientWriteResult<Types>>,
}

impl Future for Pending {
    type Output = (u64, WriteResult);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let id = self.id;
        Pin::new(&mut self.result).poll(context).map(|result| (id, result))
    }
}

impl InFlight {
    pub(super) fn add(&mut self, batch: Vec<QueuedCommand>, bytes: usize, term: u64, result: oneshot::Receiver<ClientWriteResult<Types>>) {
        let writes = batch.into_iter().map(
            |QueuedCommand {
                 deadline, mut responder, ..
             }| {
                responder.mark_proposed();
                let responder = Some(responder);
                Write { deadline, responder }
            },
        );
        let batch = Batch {
            term,
            bytes,
            grace_until: None,
            writes: writes.collect(),
        };
        self.batches.insert(self.next_id, batch);
        self.pending.push(Pending { id: self.next_id, result });
        self.next_id += 1;
        self.active += 1;
        self.active_bytes += bytes;
    }

    /// Waits for openraft's next word, and gives each write its part of it. Returns at once when nothing is under way: ask `is_empty`.
    pub(super) async fn complete_next(&mut self) {
        if let Some((id, result)) = self.pending.next().await {
            self.complete(id, result);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    fn complete(&mut self, id: u64, result: WriteResult) {
        let Some(Batch {
            grace_until,
            writes,
            bytes,
            ..
        }) = self.batches.remove(&id)
        else {
            return;
        };
        if grace_until.is_none() {
            self.active -= 1;
            self.active_bytes -= bytes;
        }
        let failure = match result {
            Ok(Ok(written)) => {
                for (write, response) in writes.into_iter().zip(written.data.0) {
                    write.send(ProposeAttempt::Done(Ok(response)));
                }
                return;
            }
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => None,
            // Its entry was overwritten here; a member may hold a copy that another leader commits.
            Ok(Err(ClientWriteError::LogEntryDiscarded(_))) | Err(_) => Some(ProposeError::NoLeader { outcome: Outcome::Unknown }),
            Ok(Err(error @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)))) => {
                Some(ProposeError::Failed(error.to_string()))
            }
        };
        for write in writes {
            write.send(
                failure
                    .clone()
                    .map_or(ProposeAttempt::NotProposed, |error| ProposeAttempt::Done(Err(error))),
            );
        }
    }

    /// Groups of another leadership than `now`, or of one without a quorum, have until the end of `grace`: which is told, if that is news.
    pub(super) fn update_leadership(&mut self, leadership: Leadership, grace: Duration) -> Option<Instant> {
        let end = Instant::now() + grace;
        let mut new_deadline = None;
        for batch in self.batches.values_mut() {
            let is_lost = !(leadership.is_leader && leadership.has_quorum && leadership.term == batch.term);
            if is_lost && batch.grace_until.is_none() {
                batch.grace_until = Some(end);
                self.active -= 1;
                self.active_bytes -= batch.bytes;
                new_deadline = Some(end);
            }
        }
        new_deadline
    }

    /// Answers what has waited long enough, and tells when to look again.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        for batch in self.batches.values_mut() {
            batch.expire(now);
        }
        // Of a lost group without a waiter nothing is left to be told.
        self.batches
            .retain(|_, batch| batch.grace_until.is_none() || batch.writes.iter().any(|write| write.responder.is_some()));
        self.batches.values().filter_map(Batch::next_deadline).min()
    }
}

impl Batch {
    fn expire(&mut self, now: Instant) {
        let outcome = Outcome::Unknown;
        for write in &mut self.writes {
            let error = if write.deadline <= now {
                ProposeError::Deadline { outcome }
            } else if self.grace_until.is_some_and(|end| end <= now) {
                ProposeError::NoLeader { outcome }
            } else {
                continue;
            };
            if let Some(responder) = write.responder.take() {
                responder.send(ProposeAttempt::Done(Err(error)));
            }
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        let waiting = self.writes.iter().filter(|write| write.responder.is_some());
        let first = waiting.map(|write| write.deadline).min()?;
        Some(self.grace_until.map_or(first, |end| first.min(end)))
    }
}

impl Write {
    fn send(self, attempt: ProposeAttempt) {
        if let Some(responder) = self.responder {
            responder.send(attempt);
        }
    }
}
