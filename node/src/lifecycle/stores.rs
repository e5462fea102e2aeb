//! Opens log and state machine, and checks that they belong together. In: the data directory. Out: both, open; or an error that says whether
//! the data is damaged.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::sync::mpsc;

use super::error::LifecycleError;
use crate::{
    changefeed::{self, Feeds},
    config,
    data_dir::{self, DataDir},
    log::{self, Wal},
    panics,
    state::{Level, Machine, Views},
    storage::{self, FjallStore, FjallStoreManager, FlushMonitor, VolumeBudget},
};

/// How often a member that found its disk full at the start looks again.
const DISK_FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What a member keeps on its disk, open.
pub(super) struct Stores {
    pub(super) log: Wal,
    /// Why the log cannot go on, once that is so.
    pub(super) failures: mpsc::UnboundedReceiver<String>,
    pub(super) machine: Machine<FjallStore>,
    pub(super) views: Views,
    pub(super) feeds: Feeds,
    pub(super) flushes: FlushMonitor,
}

/// Opens both. `highest` is the feature level that the program knows; damage that ends the process is noted for the next start if the member
/// `can_be_replaced`: one that is alone may have its files put right.
pub(super) async fn open(
    data_dir: &DataDir,
    max_level: Level,
    can_be_replaced: bool,
    history: config::HistoryConfig,
) -> Result<Stores, LifecycleError> {
    let path = data_dir.path().to_owned();
    let budget = tokio::task::spawn_blocking(move || VolumeBudget::new(storage::fs_space(&path).ok().map(|space| space.total))).await?;
    let (log, failures) = open_log(data_dir, budget).await?;
    let quarantine = can_be_replaced.then(|| data_dir.path().to_owned());
    let directory = data_dir.state_dir();
    let (mut machine, views, flushes) = retry_while_disk_full("the state machine", move || {
        open_state_machine(&directory, max_level, quarantine.clone(), budget)
    })
    .await?;
    check_complete(data_dir.path(), &log, machine.applied().map(|applied| applied.index))?;
    // After the check: what does not fit the state is dropped.
    let (directory, view) = (data_dir.history_dir(), views.latest());
    let retention = Box::new(views.clone());
    let limits = changefeed::HistoryLimits {
        bytes: history.bytes.unwrap_or(budget.history_bytes()),
        retention: history.retention,
    };
    let open_history = move || changefeed::open(directory, limits, retention, view.revision(), view.clock_ms());
    let (writer, feeds) = tokio::task::spawn_blocking(open_history).await?;
    machine.set_change_sink(Box::new(writer));
    Ok(Stores {
        log,
        failures,
        machine,
        views,
        feeds,
        flushes,
    })
}

async fn open_log(data_dir: &DataDir, budget: VolumeBudget) -> Result<(Wal, mpsc::UnboundedReceiver<String>), LifecycleError> {
    let (failure_sender, failures) = mpsc::unbounded_channel();
    let directory = data_dir.log_dir();
    let on_fatal: Arc<dyn Fn(std::io::Error) + Send + Sync> = Arc::new(move |error: std::io::Error| {
        // The receiver is gone only when the process is about to end anyway.
        let _ = failure_sender.send(format!("the write-ahead log failed: {error}"));
    });
    let log = retry_while_disk_full("the write-ahead log", move || {
        let defaults = log::WalOptions::default();
        let options = log::WalOptions {
            segment_bytes: budget.segment_bytes(),
            first_segment_bytes: defaults.first_segment_bytes.min(budget.segment_bytes()),
            on_fatal: Arc::clone(&on_fatal),
            ..defaults
        };
        Ok(Wal::open(&directory, options)?)
    });
    Ok((log.await?, failures))
}

/// Damaged files may make the engine panic: then the damage is noted in `quarantine` before the process ends.
fn open_state_machine(
    directory: &Path,
    max_level: Level,
    quarantine: Option<PathBuf>,
    budget: VolumeBudget,
) -> Result<(Machine<FjallStore>, Views, FlushMonitor), LifecycleError> {
    let record_damage = move |reason: &str| {
        // An engine that gives up for want of space has met no damage, and the next start may find some.
        let has_space = |directory: &PathBuf| storage::fs_space(directory).is_ok_and(|space| space.free > budget.memtable_bytes());
        if let Some(directory) = quarantine.filter(has_space)
            && let Err(error) = data_dir::quarantine(&directory, reason)
        {
            tracing::error!(%error, "the damage could not be noted for the next start");
        }
    };
    let opened = panics::catch_panic(record_damage, || {
        let store = FjallStoreManager::open(directory)?;
        let flushes = store.flush_monitor();
        Machine::open_with_max_level(store, max_level).map(|(machine, views)| (machine, views, flushes))
    });
    Ok(opened.map_err(LifecycleError::StorePanic)??)
}

/// Opens something, as soon as the disk has space for what opening writes: a process that ended instead would only be started again.
async fn retry_while_disk_full<T: Send + 'static>(
    name: &'static str,
    open: impl Fn() -> Result<T, LifecycleError> + Clone + Send + 'static,
) -> Result<T, LifecycleError> {
    let mut warned = false;
    loop {
        let open = open.clone();
        match tokio::task::spawn_blocking(open).await? {
            Err(error) if storage::is_full(&error) => {
                if !std::mem::replace(&mut warned, true) {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "the disk is full: {name} is opened when there is space"
                    );
                }
                tokio::time::sleep(DISK_FULL_RETRY_INTERVAL).await;
            }
            opened => return opened,
        }
    }
}

/// Checks that nothing is missing between what the log holds and what the state machine has applied. Each can be whole for itself and the
/// member have lost its vote, or entries that it had acknowledged, all the same: a directory that was emptied, an older copy put back.
fn check_complete(directory: &Path, log: &Wal, applied: Option<u64>) -> Result<(), LifecycleError> {
    let incomplete = |reason: String| Err(LifecycleError::Incomplete(reason));
    if log.vote().is_none() && log.last().is_none() {
        return match applied {
            Some(applied) => incomplete(format!("the log is empty, and the state machine has applied entry {applied}")),
            None if data_dir::was_member(directory) => incomplete("both are empty, and the member has been part of a group".to_owned()),
            None => Ok(()),
        };
    }
    match log.purged() {
        Some(purged) if applied.is_none_or(|applied| applied < purged.index) => incomplete(format!(
            "the log begins after entry {}, and the state machine ends with {}",
            purged.index,
            applied.map_or("nothing".to_owned(), |applied| format!("entry {applied}"))
        )),
        _ => Ok(()),
    }
}
