//! Background threads that keep the storage engine's files small: [`flusher`] bounds memtables, journals and obsolete files, and
//! [`reclaimer`] frees the space of deleted rows. They are separate because a compaction takes seconds. Neither changes a row.

mod filter_upgrade;
mod flusher;
mod reclaimer;
#[cfg(test)]
mod tests;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use self::{flusher::Flusher, reclaimer::Reclaimer};
use super::{
    budget::{VolumeBudget, fs_space},
    engine::Engine,
    flush_monitor::FlushMonitor,
    keyspace::MEMTABLE_BYTES,
    reclaim::CompactionLimits,
};
use crate::resources::memory::MemoryBudget;

const INTERVAL: Duration = Duration::from_secs(1);
/// The flusher's interval with a small volume or small memtables, which a second of writes can fill.
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// Pause after an error. The apply thread reports a failure of the engine; these threads only log it.
const ERROR_BACKOFF: Duration = Duration::from_secs(10);
/// Table bytes that may be rewritten for each freed byte. A leveled compaction writes about ten per level.
const AMPLIFICATION: u64 = 8;
/// Replaces `AMPLIFICATION` on a volume that is nearly full.
const AMPLIFICATION_WHEN_FULL: u64 = 64;

/// Maintenance of the current store. Clones share their state.
#[derive(Clone)]
pub struct Maintenance {
    monitor: FlushMonitor,
    available_bytes: Arc<AtomicU64>,
}

/// Stops the maintenance threads when dropped. A running compaction is finished first.
pub struct MaintenanceGuard(Arc<AtomicBool>);

impl Drop for MaintenanceGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Maintenance {
    /// Maintains the store that `monitor` is attached to.
    pub fn new(monitor: FlushMonitor) -> Self {
        Maintenance {
            monitor,
            available_bytes: Arc::new(AtomicU64::new(u64::MAX)),
        }
    }

    /// Sets the free bytes above the reserve.
    pub fn set_available_bytes(&self, bytes: u64) {
        self.available_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Disk space that the engine still needs for its existing data. May block while the disk is stalled.
    pub fn headroom_bytes(&self) -> u64 {
        self.monitor.engine().map_or(0, |engine| engine.headroom_bytes())
    }

    /// Starts the maintenance threads.
    pub fn start(&self) -> std::io::Result<MaintenanceGuard> {
        let guard = MaintenanceGuard(Arc::default());
        let mut flusher = Flusher::new(Instant::now());
        self.spawn("store-flusher", &guard, move |engine| {
            engine.row_cache.resize(MemoryBudget::current().row_cache);
            let budget = VolumeBudget::new(fs_space(&engine.directory).ok().map(|space| space.total));
            let budget = budget.with_memtable_memory(MemoryBudget::current().memtables);
            flusher.run(engine, budget, Instant::now())?;
            let is_small = budget.is_small() || budget.memtable_bytes() < MEMTABLE_BYTES;
            Ok(if is_small { SHORT_INTERVAL } else { INTERVAL })
        })?;
        let this = self.clone();
        let stopped = Arc::clone(&guard.0);
        let mut reclaimer = Reclaimer::new(Instant::now());
        let first_run = std::sync::Once::new();
        self.spawn("store-reclaimer", &guard, move |engine| {
            first_run.call_once(crate::resources::lower_priority);
            let limits = || this.limits(engine).filter(|_| !stopped.load(Ordering::Relaxed));
            reclaimer.run(engine, &limits, Instant::now()).map(|()| INTERVAL)
        })?;
        Ok(guard)
    }

    /// Spawns a thread that calls `run` in a loop and sleeps for the returned duration. It keeps no database open while it sleeps.
    fn spawn(
        &self,
        name: &'static str,
        guard: &MaintenanceGuard,
        mut run: impl FnMut(&Engine) -> fjall::Result<Duration> + Send + 'static,
    ) -> std::io::Result<()> {
        let monitor = self.monitor.clone();
        let stopped = Arc::clone(&guard.0);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let pause = monitor.engine().map_or(Ok(INTERVAL), |engine| run(&engine));
                std::thread::sleep(pause.unwrap_or_else(|error| {
                    tracing::warn!(%error, thread = name, "maintenance of the storage engine failed and will be retried");
                    ERROR_BACKOFF
                }));
            }
        });
        thread.map(drop)
    }

    /// Returns the limits for compacting `engine`, or `None` once another store has replaced it.
    fn limits(&self, engine: &Engine) -> Option<CompactionLimits> {
        self.monitor.engine().filter(|current| std::ptr::eq(&**current, engine))?;
        let space = fs_space(&engine.directory).ok()?;
        let available = self.available_bytes.load(Ordering::Relaxed).min(space.free);
        // Use the reserve only on a nearly full volume, because doing so makes the member reject writes.
        Some(if available < space.total / 20 {
            CompactionLimits {
                spare_bytes: space.free,
                uses_reserve: true,
                amplification: AMPLIFICATION_WHEN_FULL,
            }
        } else {
            CompactionLimits {
                spare_bytes: available,
                uses_reserve: false,
                amplification: AMPLIFICATION,
            }
        })
    }
}
