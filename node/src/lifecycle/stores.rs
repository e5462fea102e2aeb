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
    storage::{self, FjallStore, FjallStores, FlushWatch, VolumeBudget},
};

/// How often a member that found its disk full at the start looks again.
const LOOK_FOR_SPACE: Duration = Duration::from_secs(1);

/// What a member keeps on its disk, open.
pub(super) struct Stores {
    pub(super) log: Wal,
    /// Why the log cannot go on, once that is so.
    pub(super) failures: mpsc::UnboundedReceiver<String>,
    pub(super) machine: Machine<FjallStore>,
    pub(super) views: Views,
    pub(super) feeds: Feeds,
    pub(super) flushes: FlushWatch,
}

/// Opens both. `highest` is the feature level that the program knows; damage that ends the process is noted for the next start if the member
/// `can_be_replaced`: one that is alone may have its files put right.
pub(super) async fn open(
    data_dir: &DataDir,
    highest: Level,
    can_be_replaced: bool,
    history: config::History,
) -> Result<Stores, LifecycleError> {
    let path = data_dir.path().to_owned();
    let budget = tokio::task::spawn_blocking(move || VolumeBudget::new(storage::space(&path).ok().map(|space| space.total))).await?;
    let (log, failures) = open_log(data_dir, budget).await?;
    let quarantine = can_be_replaced.then(|| data_dir.path().to_owned());
    let directory = data_dir.state_machine();
    let (mut machine, views, flushes) = when_there_is_space("the state machine", move || {
        open_state_machine(&directory, highest, quarantine.clone(), budget)
    })
    .await?;
    check_complete(data_dir.path(), &log, machine.applied().map(|applied| applied.index))?;
    // After the check: what does not fit the state is dropped.
    let (directory, view) = (data_dir.history(), views.latest());
    let owed = Box::new(views.clone());
    let bounds = changefeed::Bounds {
        bytes: history.bytes.unwrap_or(budget.history_bytes()),
        retention: history.retention,
    };
    let opening = move || changefeed::open(directory, bounds, owed, view.revision(), view.stamp_ms());
    let (writer, feeds) = tokio::task::spawn_blocking(opening).await?;
    machine.tell(Box::new(writer));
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
    let (failed, failures) = mpsc::unbounded_channel();
    let directory = data_dir.log();
    let on_fatal: Arc<dyn Fn(std::io::Error) + Send + Sync> = Arc::new(move |error: std::io::Error| {
        // The receiver is gone only when the process is about to end anyway.
        let _ = failed.send(format!("the write-ahead log failed: {error}"));
    });
    let log = when_there_is_space("the write-ahead log", move || {
        let defaults = log::Options::default();
        let options = log::Options {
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
    highest: Level,
    quarantine: Option<PathBuf>,
    budget: VolumeBudget,
) -> Result<(Machine<FjallStore>, Views, FlushWatch), LifecycleError> {
    let note = move |reason: &str| {
        // An engine that gives up for want of space has met no damage, and the next start may find some.
        let has_room = |directory: &PathBuf| storage::space(directory).is_ok_and(|space| space.free > budget.memtable_bytes());
        if let Some(directory) = quarantine.filter(has_room)
            && let Err(error) = data_dir::quarantine(&directory, reason)
        {
            tracing::error!(%error, "the damage could not be noted for the next start");
        }
    };
    let opened = panics::caught(note, || {
        let store = FjallStores::open(directory)?;
        let flushes = store.flushes();
        Machine::open_knowing(store, highest).map(|(machine, views)| (machine, views, flushes))
    });
    Ok(opened.map_err(LifecycleError::StorePanic)??)
}

/// Opens something, as soon as the disk has space for what opening writes: a process that ended instead would only be started again.
async fn when_there_is_space<T: Send + 'static>(
    what: &'static str,
    open: impl Fn() -> Result<T, LifecycleError> + Clone + Send + 'static,
) -> Result<T, LifecycleError> {
    let mut told = false;
    loop {
        let open = open.clone();
        match tokio::task::spawn_blocking(open).await? {
            Err(error) if storage::is_full(&error) => {
                if !std::mem::replace(&mut told, true) {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "the disk is full: {what} is opened when there is space"
                    );
                }
                tokio::time::sleep(LOOK_FOR_SPACE).await;
            }
            opened => return opened,
        }
    }
}

/// Checks that nothing is missing between what the log holds and what the state machine has applied. Each can be whole for itself and the
/// member have lost its vote, or entries that it had acknowledged, all the same: a directory that was emptied, an older copy put back.
fn check_complete(directory: &Path, log: &Wal, applied: Option<u64>) -> Result<(), LifecycleError> {
    let incomplete = |what: String| Err(LifecycleError::Incomplete(what));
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
