//! Opens the log, the state machine and the change history, and checks that log and state machine are consistent. A damaged
//! state machine is rebuilt if the log still has every entry.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kvfleet_node_core::{
    changefeed::{self, Feeds},
    config,
    data_dir::{self, DataDir},
    log::{self, Wal},
};
use kvfleet_node_state::{
    state::{Level, Machine, Views},
    storage::{self, FjallStore, FjallStoreManager, FlushMonitor, StoreError, VolumeBudget},
};
use tokio::{sync::mpsc, task::block_in_place};

use super::error::{LifecycleError, with_sources};
use crate::panics;

const DISK_FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The open on-disk stores of a member.
pub(super) struct Stores {
    pub(super) log: Wal,
    /// Receives the reason if the log fails.
    pub(super) failures: mpsc::UnboundedReceiver<String>,
    pub(super) machine: Machine<FjallStore>,
    pub(super) views: Views,
    pub(super) feeds: Feeds,
    pub(super) flushes: FlushMonitor,
}

/// Opens the stores. `max_level` is the highest feature level that this binary supports. Damage that exits the process is recorded for the
/// next start only if the member `can_be_replaced`, because the user of a single member may repair its files.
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
    let on_damage = if log.purged().is_none() && log.last().is_some() {
        OnDamage::ReplayLog
    } else {
        OnDamage::Fail
    };
    let (mut machine, views, flushes) = retry_while_disk_full("the state machine", move || {
        open_state_machine(&directory, max_level, quarantine.clone(), budget, on_damage)
    })
    .await?;
    check_complete(data_dir.path(), &log, machine.applied().map(|applied| applied.index))?;
    if let Some(store) = block_in_place(|| FjallStoreManager::current(&data_dir.state_dir()))? {
        block_in_place(|| storage::remove_damaged_journals(&store))?;
    }
    // Opened after the check, because opening drops history that does not match the state.
    let directory = data_dir.history_dir();
    let view = views.latest();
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
        // The receiver is dropped only when the process is about to exit.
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

/// The handling of a damaged state store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnDamage {
    /// The log has every entry, so Raft fills an empty store again.
    ReplayLog,
    Fail,
}

/// If damaged files make the storage engine panic, records the damage in the `quarantine` directory before the process exits.
fn open_state_machine(
    directory: &Path,
    max_level: Level,
    quarantine: Option<PathBuf>,
    budget: VolumeBudget,
    on_damage: OnDamage,
) -> Result<(Machine<FjallStore>, Views, FlushMonitor), LifecycleError> {
    let record_damage = move |reason: &str| {
        // A panic for lack of space is not damage, and the next start may succeed.
        let has_space = |directory: &PathBuf| storage::fs_space(directory).is_ok_and(|space| space.free > budget.memtable_bytes());
        if let Some(directory) = quarantine.filter(has_space)
            && let Err(error) = data_dir::quarantine(&directory, reason)
        {
            tracing::error!(%error, "failed to record the damage for the next start");
        }
    };
    let open = || -> Result<_, StoreError> {
        let store = FjallStoreManager::open(directory)?;
        let flushes = store.flush_monitor();
        Machine::open_with_max_level(store, max_level).map(|(machine, views)| (machine, views, flushes))
    };
    let opened = panics::catch_panic(record_damage, || match open() {
        Err(error) if error.is_damage() && on_damage == OnDamage::ReplayLog => {
            let reason = with_sources(&error);
            tracing::error!(reason, "rebuilding the damaged state store from the log; check the disk");
            FjallStoreManager::start_over(directory).and_then(|()| open())
        }
        opened => opened,
    });
    Ok(opened.map_err(LifecycleError::StorePanic)??)
}

/// Retries `open` until the disk has space for the writes that it makes. Exiting instead would only cause a restart loop.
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
                        "the disk is full: waiting for space to open {name}"
                    );
                }
                tokio::time::sleep(DISK_FULL_RETRY_INTERVAL).await;
            }
            opened => return opened,
        }
    }
}

/// Checks that there is no gap between the log and the state machine. Each can be intact by itself although the member has lost its vote or
/// acknowledged entries, for example if a directory was emptied or restored from an older copy.
fn check_complete(directory: &Path, log: &Wal, applied: Option<u64>) -> Result<(), LifecycleError> {
    let incomplete = |reason: String| Err(LifecycleError::Incomplete(reason));
    if log.vote().is_none() && log.last().is_none() {
        return match applied {
            Some(applied) => incomplete(format!("the log is empty, but the state machine has applied entry {applied}")),
            None if data_dir::was_member(directory) => incomplete("both are empty, but the member has belonged to a group".to_owned()),
            None => Ok(()),
        };
    }
    match log.purged() {
        Some(purged) if applied.is_none_or(|applied| applied < purged.index) => incomplete(format!(
            "the log begins after entry {}, but the state machine last applied {}",
            purged.index,
            applied.map_or("nothing".to_owned(), |applied| format!("entry {applied}"))
        )),
        _ => Ok(()),
    }
}
