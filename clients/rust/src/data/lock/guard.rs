//! A held lock: renews its record, and reports its loss.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep_until},
};

use super::record::{LockRecord, is_conflict};
use crate::data::{backoff::Backoff, error::Error, operation::Check};

/// The reason why a lock is no longer held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockLoss {
    /// No renewal succeeded within 80% of the TTL, so the record may expire soon.
    #[error("the lock was not renewed in time")]
    NotRenewed,
    /// A renewal has found the record gone, or with another holder.
    #[error("the lock's record was removed or replaced")]
    Removed,
    /// [`LockGuard::release`] was called.
    #[error("the lock was released")]
    Released,
}

/// A write of the record that took effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) revision: u64,
    pub(super) create_revision: u64,
    /// The time at which the write was sent. The server starts the TTL later than that.
    pub(super) sent: Instant,
}

impl Lease {
    /// Returns the end of the holder's use. The last fifth of the TTL is a margin for clock drift, and for the holder to stop.
    fn deadline(self, ttl: Duration) -> Instant {
        self.sent + ttl * 4 / 5
    }

    pub(super) fn is_valid(self, ttl: Duration) -> bool {
        Instant::now() < self.deadline(ttl)
    }
}

#[derive(Debug)]
struct Status {
    deadline: Instant,
    loss: Option<LockLoss>,
}

impl Status {
    fn loss(&self) -> Option<LockLoss> {
        self.loss.or((Instant::now() >= self.deadline).then_some(LockLoss::NotRenewed))
    }
}

/// The status of a lock, shared by the guard and its task. The clock is read under the channel's lock, so a loss is final.
#[derive(Clone, Debug)]
struct SharedStatus(watch::Sender<Status>);

impl SharedStatus {
    fn extend(&self, deadline: Instant) {
        self.0.send_modify(|status| {
            if status.loss().is_none() {
                status.deadline = deadline;
            }
        });
    }

    fn lose(&self, loss: LockLoss) {
        self.0.send_modify(|status| status.loss = status.loss().or(Some(loss)));
    }

    async fn lost(&self) -> LockLoss {
        let mut receiver = self.0.subscribe();
        loop {
            let deadline = {
                let status = receiver.borrow_and_update();
                if let Some(loss) = status.loss() {
                    return loss;
                }
                status.deadline
            };
            tokio::select! {
                // Cannot fail, because `self` is a sender.
                _ = receiver.changed() => {}
                () = sleep_until(deadline) => {}
            }
        }
    }
}

/// A lock that has been acquired. Dropping the guard stops the renewal, and the record then expires. [`LockGuard::release`] frees the lock
/// at once.
#[derive(Debug)]
#[must_use = "dropping the guard stops the renewal of the lock"]
pub struct LockGuard {
    record: Arc<LockRecord>,
    fencing_number: u64,
    status: SharedStatus,
    task: JoinHandle<()>,
}

impl LockGuard {
    pub(super) fn new(record: Arc<LockRecord>, lease: Lease) -> Self {
        let status = SharedStatus(watch::Sender::new(Status {
            deadline: lease.deadline(record.ttl),
            loss: None,
        }));
        LockGuard {
            task: tokio::spawn(maintain(Arc::clone(&record), lease, status.clone())),
            record,
            fencing_number: lease.create_revision,
            status,
        }
    }

    /// Returns a number that is higher than that of every earlier holder. Send it with each write to the protected resource, which must
    /// reject a number below the highest that it has seen. Nothing else stops a holder that is paused right after a check.
    pub fn fencing_number(&self) -> u64 {
        self.fencing_number
    }

    /// Returns a condition that holds only while the store has this holder's record. Pass it to [`Client::batch_if`] or in a transaction,
    /// and the store rejects the write once the lock may have another holder.
    ///
    /// [`Client::batch_if`]: crate::data::Client::batch_if
    pub fn condition(&self) -> Check {
        Check::create_revision(&self.record.key, self.fencing_number)
    }

    /// Whether the lock is still held. It compares the monotonic clock, so it is also right immediately after a pause. A lost lock never
    /// becomes held again.
    pub fn is_held(&self) -> bool {
        self.status.0.borrow().loss().is_none()
    }

    /// Completes when the lock is no longer held, at the latest when 80% of the TTL have passed since the last successful renewal was sent.
    /// Cancel safe.
    pub async fn lost(&self) -> LockLoss {
        self.status.lost().await
    }

    /// Stops the renewal, and deletes the record unless it has another holder. May be called again, and after a loss. If the future is
    /// dropped, the deletion continues in the background.
    ///
    /// # Errors
    /// The last error if the server is unreachable for one TTL, or [`Error::Refused`] if a retry cannot help. The record then expires.
    pub async fn release(&self) -> Result<(), Error> {
        self.status.lose(LockLoss::Released);
        self.task.abort();
        let record = Arc::clone(&self.record);
        let removal = tokio::spawn(async move { record.remove().await });
        removal.await.unwrap_or(Err(Error::BrokenOff))
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Renews the record until the lock is lost.
async fn maintain(record: Arc<LockRecord>, lease: Lease, status: SharedStatus) {
    tokio::select! {
        // After a pause, a lost lock must not send the renewal that is due.
        biased;
        _ = status.lost() => {}
        () = Box::pin(renew_until_removed(&record, lease, &status)) => status.lose(LockLoss::Removed),
    }
}

async fn renew_until_removed(record: &LockRecord, mut lease: Lease, status: &SharedStatus) {
    loop {
        sleep_until(lease.sent + record.ttl / 3).await;
        let Some(renewed) = renew(record, lease).await else {
            return;
        };
        lease = renewed;
        status.extend(lease.deadline(record.ttl));
    }
}

/// Renews the record until a renewal is acknowledged. Returns `None` if the record is no longer ours.
async fn renew(record: &LockRecord, mut lease: Lease) -> Option<Lease> {
    let mut backoff = Backoff::new(Duration::MAX);
    loop {
        let sent = Instant::now();
        match record.renew(lease.revision).await {
            Ok(revision) => return Some(Lease { revision, sent, ..lease }),
            // The revision differs after a renewal whose response was lost, and after a restore. A read does not extend the deadline.
            Err(error) if is_conflict(&error) => match record.read_for_renewal().await {
                Ok(stored) => lease.revision = stored.filter(|stored| record.owns(stored))?.revision,
                Err(error) => tracing::warn!(key = ?record.key, %error, "cannot read the lock"),
            },
            Err(error) => tracing::warn!(key = ?record.key, %error, "cannot renew the lock"),
        }
        backoff.wait().await;
    }
}
