//! Acquires a lock, and waits while it has another holder.

use std::{future::pending, sync::Arc, time::Duration};

use kvfleet_api::error::Outcome;
use tokio::{
    runtime::Handle,
    task::JoinHandle,
    time::{Instant, sleep_until},
};

use super::{
    guard::{Lease, LockGuard},
    record::{LockRecord, StoredRecord, is_conflict, is_retryable},
};
use crate::data::{error::Error, outage::Outage, scan::Record};

pub(super) enum Attempt {
    Acquired(LockGuard),
    /// The lock has another holder, with this record.
    Taken(StoredRecord),
}

/// An acquisition in progress. Dropping it removes a record that it may have written.
pub(super) struct Acquisition {
    record: Arc<LockRecord>,
    /// The time at which the earliest write was sent that may have taken effect, or may still do so.
    first_sent: Option<Instant>,
    /// The write in progress. It runs in a task, so that it can finish after a cancellation.
    writing: Option<JoinHandle<Result<u64, Error>>>,
}

impl Acquisition {
    pub(super) fn new(record: Arc<LockRecord>) -> Self {
        Acquisition {
            record,
            first_sent: None,
            writing: None,
        }
    }

    /// Writes the record until it is ours, or until a read finds another holder.
    pub(super) async fn attempt(&mut self, outage: &mut Outage) -> Result<Attempt, Error> {
        // The last known write of our record.
        let mut own = None;
        loop {
            let error = match self.write(own).await {
                Ok(lease) if lease.is_valid(self.record.ttl) => return Ok(self.hold(lease)),
                Ok(lease) => {
                    // The response came too late to use the lock, so renew it first.
                    own = Some(lease);
                    outage.wait(Error::BrokenOff).await?;
                    continue;
                }
                Err(error) if is_conflict(&error) || is_retryable(&error) => error,
                Err(error) => return Err(error),
            };

            match self.record.read().await {
                Ok(Some(stored)) if !self.record.owns(&stored) => return Ok(Attempt::Taken(stored)),
                Ok(Some(stored)) => {
                    own = self.first_sent.map(|sent| Lease {
                        revision: stored.revision,
                        create_revision: stored.create_revision,
                        sent,
                    });
                    if let Some(lease) = own.filter(|lease| lease.is_valid(self.record.ttl)) {
                        return Ok(self.hold(lease));
                    }
                }
                Ok(None) => {
                    own = None;
                    if is_conflict(&error) {
                        // The holder has just released the lock, which is no failure.
                        outage.end();
                    }
                }
                Err(error) if is_retryable(&error) => {
                    outage.wait(error).await?;
                    continue;
                }
                Err(error) => return Err(error),
            }
            outage.wait(error).await?;
        }
    }

    /// Creates the record, or replaces our own.
    async fn write(&mut self, own: Option<Lease>) -> Result<Lease, Error> {
        let sent = Instant::now();
        let earlier = self.first_sent;
        self.first_sent = earlier.or(Some(sent));

        let record = Arc::clone(&self.record);
        let write = tokio::spawn(async move { record.write(own.map_or(0, |own| own.revision)).await });
        let result = self.writing.insert(write).await.unwrap_or(Err(Error::BrokenOff));
        self.writing = None;
        if result.as_ref().is_err_and(|error| error.outcome() == Outcome::NotApplied) {
            self.first_sent = earlier;
        }
        result.map(|revision| Lease {
            revision,
            create_revision: own.map_or(revision, |own| own.create_revision),
            sent,
        })
    }

    fn hold(&mut self, lease: Lease) -> Attempt {
        self.first_sent = None;
        Attempt::Acquired(LockGuard::new(Arc::clone(&self.record), lease))
    }

    /// Follows the key until the other holder's record is removed or its TTL has run out. The `expire` event may come much later.
    pub(super) async fn wait_until_free(&self, other: StoredRecord) -> Result<(), Error> {
        let mut watch = self.record.watch();
        let mut expiry = other.ttl_seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
        loop {
            let state = tokio::select! {
                state = watch.next() => state?,
                () = sleep_until_some(expiry) => return Ok(()),
            };

            // The record is ours if a delayed write of this acquisition has arrived.
            let Some(record) = state.record.filter(|record| !self.record.owns_watched(record)) else {
                return Ok(());
            };
            if record.revision != other.revision {
                expiry = written_ttl(&record).map(|ttl| Instant::now() + ttl);
            }
        }
    }
}

impl Drop for Acquisition {
    fn drop(&mut self) {
        if self.first_sent.is_none() {
            return;
        }
        // Without a runtime, the record expires.
        let Ok(runtime) = Handle::try_current() else { return };

        let record = Arc::clone(&self.record);
        let writing = self.writing.take();
        runtime.spawn(async move {
            if let Some(write) = writing {
                // The first removal frees the lock early if only the write's response is late. The second one follows the write.
                let _ = tokio::join!(write, Box::pin(record.remove()));
            }
            if let Err(error) = record.remove().await {
                tracing::warn!(key = ?record.key, %error, "cannot remove the record of a cancelled lock; it expires after its TTL");
            }
        });
    }
}

/// Returns the TTL that a record had at its last write. Both times are from the server's clock.
fn written_ttl(record: &Record) -> Option<Duration> {
    let expires_ms = kvfleet_units::time::parse(record.expires_at.as_deref()?)?;
    let updated_ms = kvfleet_units::time::parse(&record.updated_at)?;
    u64::try_from(expires_ms - updated_ms).ok().map(Duration::from_millis)
}

async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
