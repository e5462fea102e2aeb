//! Recomputes the digest from every row, which finds corruption in rows that no client reads.
//!
//! A row that cannot be read is damage. A digest that differs is only reported, and `compare_digests` decides what it means.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Mutex, time::Instant};

use crate::{
    locked::Locked,
    raft::{core::Core, engine::encoding::ScrubReport},
    runtime,
    storage::StoreError,
};

/// The first scrub runs soon after a start, when damage is most likely.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(10);
const SCRUB_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The pause after a scrub, in multiples of its duration. It bounds the cost of a fault that changes the drift all the time.
const PAUSE_FACTOR: u32 = 3;

#[derive(Clone, Copy)]
pub(super) struct FinishedScrub {
    pub(super) report: ScrubReport,
    /// The time of the last correction of the digest before the scrub.
    pub(super) corrected_ms: u64,
}

pub(crate) struct Scrubber {
    core: Arc<Core>,
    running: Arc<Mutex<()>>,
    last: Locked<Option<FinishedScrub>>,
}

impl Scrubber {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Scrubber {
            core,
            running: Arc::default(),
            last: Locked::default(),
        }
    }

    pub(super) fn last(&self) -> Option<FinishedScrub> {
        *self.last.lock()
    }

    pub(crate) fn has_mismatch(&self) -> bool {
        self.last().is_some_and(|last| last.report.drift != 0)
    }

    /// Starts a scrub in the background, unless one is running.
    pub(super) fn request(&self) {
        if self.running.try_lock().is_ok() {
            self.core.faults.scrub_requests.notify_one();
        }
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let mut delay = FIRST_SCRUB_DELAY;
        loop {
            // Both a request and the timeout start a scrub.
            let _ = tokio::time::timeout(delay, self.core.faults.scrub_requests.notified()).await;
            let started = Instant::now();
            if let Err(error) = self.scrub().await {
                tracing::debug!(%error, "the scrub did not finish");
            }
            tokio::time::sleep(started.elapsed() * PAUSE_FACTOR).await;
            delay = SCRUB_INTERVAL;
        }
    }

    /// Returns whether the rows match their digest.
    pub(crate) async fn scrub(&self) -> Result<bool, StoreError> {
        let running = Arc::clone(&self.running).lock_owned().await;
        let view = self.core.views.latest();
        let index = view.applied().map_or(0, |applied| applied.index);
        let corrected_ms = view.digest_corrected_ms();
        let scan = view.begin_scrub();
        drop(view);
        // The scan holds the lock, because it continues if this future is dropped.
        let (scanned, _running) = runtime::blocking(move || (scan(), running)).await.map_err(|_| StoreError::Closed)?;
        let drift = scanned.inspect_err(|error| {
            if error.is_damage() {
                self.core.faults.record_damage(format!("a scrub of every row: {error}"));
            }
        })?;
        // A drift of 0 returns after a correction, so two clean scrubs prove nothing about the entries between them.
        let unchanged = self.last().filter(|last| drift != 0 && last.report.drift == drift);
        let since = unchanged.map_or(index, |last| last.report.since);
        let report = ScrubReport { since, index, drift };
        *self.last.lock() = Some(FinishedScrub { report, corrected_ms });
        if drift == 0 {
            tracing::debug!("the scrub found no damage");
        } else {
            let drift = format!("{drift:032x}");
            tracing::error!(index, drift, "the rows do not match their digest; comparing with the other members");
        }
        Ok(drift == 0)
    }
}
