//! Runs the blocking work of copies on threads of their own, a bounded number at a time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kvfleet_api::Code;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::failure;
use crate::{changefeed::Feeds, protocol::problem::Failure, telemetry::metrics::MetricSample};

/// Maximum concurrent copies of each [`CopyClass`].
const SLOTS: usize = 4;
/// Maximum wait for a slot. A client may have read the end of a response just before its slot is released.
const SLOT_TIMEOUT: Duration = Duration::from_secs(1);

/// The classes have separate slots, so that long scans cannot delay recovery points.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyClass {
    /// Its cost follows the write rate, so it has normal priority and keeps up with the writes.
    Increment,
    /// A page or a fingerprint. Its cost follows the size of the tenant, and it has low priority.
    Scan,
}

/// The state that all copies of a member share.
pub struct Copier {
    pub(super) feeds: Feeds,
    increments: Arc<Semaphore>,
    scans: Arc<Semaphore>,
    sent_bytes: AtomicU64,
}

/// Permission to run one copy.
pub(super) struct CopySlot {
    class: CopyClass,
    permit: OwnedSemaphorePermit,
}

impl Copier {
    pub fn new(feeds: Feeds) -> Arc<Self> {
        Arc::new(Copier {
            feeds,
            increments: Arc::new(Semaphore::new(SLOTS)),
            scans: Arc::new(Semaphore::new(SLOTS)),
            sent_bytes: AtomicU64::new(0),
        })
    }

    /// Fails with `overloaded` if no slot becomes free in time.
    pub(super) async fn acquire(&self, class: CopyClass) -> Result<CopySlot, Failure> {
        let slots = match class {
            CopyClass::Increment => &self.increments,
            CopyClass::Scan => &self.scans,
        };
        match tokio::time::timeout(SLOT_TIMEOUT, Arc::clone(slots).acquire_owned()).await {
            Ok(Ok(permit)) => Ok(CopySlot { class, permit }),
            _ => {
                let detail = format!("this member is already serving {SLOTS} such copies; retry later, or on another member");
                Err(Failure::new(Code::Overloaded, detail).limit(SLOTS as u64))
            }
        }
    }

    pub(super) fn count_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn metrics(&self) -> [MetricSample; 2] {
        let running = 2 * SLOTS - self.increments.available_permits() - self.scans.available_permits();
        let sent_bytes = self.sent_bytes.load(Ordering::Relaxed);
        [
            MetricSample::gauge(
                "copies",
                "Backup reads in progress: pages, increments and fingerprints",
                running as u64,
            ),
            MetricSample::counter("copy_sent_bytes", "Bytes of pages and increments sent for a backup", sent_bytes),
        ]
    }
}

impl CopySlot {
    /// Runs `work` on a new thread, because a thread cannot raise its priority again. Releases the slot afterwards.
    pub(super) fn spawn(self, work: impl FnOnce() + Send + 'static) -> Result<(), Failure> {
        let CopySlot { class, permit } = self;
        let run = move || {
            if class == CopyClass::Scan {
                crate::runtime::lower_priority();
            }
            work();
            drop(permit);
        };
        let thread = std::thread::Builder::new().name("copy".to_owned()).spawn(run);
        thread
            .map(drop)
            .map_err(|error| failure::internal(format!("cannot start a thread for the copy: {error}; try again")))
    }
}
