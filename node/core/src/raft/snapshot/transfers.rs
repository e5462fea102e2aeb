//! State shared by a member's snapshot transfers: the current target, backoff per member, and counters.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{sync::Semaphore, time::Instant};

use crate::{
    locked::Locked,
    raft::core::data_faults::DataFaults,
    state::{Machine, snapshot::Origin},
    storage::{BulkLoader, Store, StoreError},
};

/// Delay after a failed transfer to a member. Doubles with each failure.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// The log is retained for at most this long after a snapshot was sent, unless the receiver is known to have installed it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// The log's purge position and snapshot statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCounters {
    /// The last purged log index.
    pub purged_index: Option<u64>,
    /// The last log index at which the state machine was flushed or received.
    pub durable_index: Option<u64>,
    /// On the leader: the number of entries that the slowest member lacks.
    pub replication_lag: Option<u64>,
    /// State machine flushes since the start. Each allows the log to be purged.
    pub made: u64,
    /// Snapshots sent since the start.
    pub sent: u64,
    /// Snapshots received since the start.
    pub received: u64,
}

type Create = Arc<dyn Fn() -> Result<Box<dyn BulkLoader>, StoreError> + Send + Sync>;
type Discard = Arc<dyn Fn(u64) + Send + Sync>;

/// Creates and discards the store into which a snapshot is received.
pub(crate) struct StagingArea {
    pub(super) create: Create,
    pub(super) discard: Discard,
}

impl StagingArea {
    /// Places received snapshots next to the store of `machine`.
    pub(crate) fn of<S: Store>(machine: &Machine<S>) -> Self {
        let stores = machine.stores();
        let removing = stores.clone();
        StagingArea {
            create: Arc::new(move || stores.as_ref().ok_or(StoreError::NotReplaceable)?.create_next()),
            discard: Arc::new(move |set| {
                if let Some(stores) = &removing {
                    stores.discard(set);
                }
            }),
        }
    }
}

/// A member that is receiving a snapshot or has just received one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotTarget {
    pub(crate) member: u64,
    /// The first index after the snapshot.
    pub(crate) needs_from: u64,
}

pub(super) struct Sending {
    pub(super) to: SnapshotTarget,
    /// The time at which the transfer completed.
    pub(super) sent: Option<Instant>,
}

pub(crate) struct SnapshotTransfers {
    /// The cluster and shard that the snapshots belong to.
    pub(crate) origin: Origin,
    pub(super) staging: StagingArea,
    pub(super) faults: Arc<DataFaults>,
    /// Only one transfer runs at a time, because each keeps old rows from being freed.
    pub(super) permit: Semaphore,
    pub(super) next_id: AtomicU64,
    sending: Locked<Option<Sending>>,
    /// End and length of the backoff per member, so that the whole state is not resent immediately after a failure.
    backing_off: Locked<HashMap<u64, (Instant, Duration)>>,
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
    made: AtomicU64,
}

impl SnapshotTransfers {
    pub(crate) fn new(origin: Origin, staging: StagingArea, faults: Arc<DataFaults>) -> Self {
        SnapshotTransfers {
            origin,
            staging,
            faults,
            permit: Semaphore::new(1),
            next_id: AtomicU64::new(1),
            sending: Locked::default(),
            backing_off: Locked::default(),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            made: AtomicU64::new(0),
        }
    }

    pub(super) fn set_sending(&self, sending: Option<Sending>) {
        *self.sending.lock() = sending;
    }

    /// The member for which the log is retained because of a snapshot.
    pub(crate) fn target(&self) -> Option<SnapshotTarget> {
        let sending = self.sending.lock();
        let Sending { to, sent } = sending.as_ref()?;
        let present = sent.is_none_or(|sent| sent.elapsed() < CATCH_UP_TIMEOUT);
        present.then_some(*to)
    }

    /// Records that `member` has installed its snapshot.
    pub(crate) fn mark_caught_up(&self, member: u64) {
        self.sending
            .lock()
            .take_if(|sending| sending.to.member == member && sending.sent.is_some());
    }

    pub(super) fn is_backing_off(&self, member: u64) -> bool {
        self.backing_off
            .lock()
            .get(&member)
            .is_some_and(|(until, _)| Instant::now() < *until)
    }

    /// Starts or doubles the backoff for `member`.
    pub(super) fn back_off(&self, member: u64) {
        let mut backing_off = self.backing_off.lock();
        let delay = backing_off
            .get(&member)
            .map_or(MIN_BACKOFF, |(_, delay)| MAX_BACKOFF.min(2 * *delay));
        backing_off.insert(member, (Instant::now() + delay, delay));
    }

    pub(super) fn end_back_off(&self, member: u64) {
        self.backing_off.lock().remove(&member);
    }

    /// Simulates a transfer in progress. The permit blocks real transfers, whose completion would clear the simulated one.
    #[cfg(test)]
    pub(crate) async fn pretend_to_send(&self, member: u64, needs_from: u64) -> tokio::sync::SemaphorePermit<'_> {
        let permit = self.permit.acquire().await.expect("the semaphore is never closed");
        let to = SnapshotTarget { member, needs_from };
        self.set_sending(Some(Sending { to, sent: None }));
        permit
    }

    pub(crate) fn count_made(&self) {
        self.made.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn counters(&self) -> SnapshotCounters {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        SnapshotCounters {
            made: read(&self.made),
            sent: read(&self.sent),
            received: read(&self.received),
            ..SnapshotCounters::default()
        }
    }
}
