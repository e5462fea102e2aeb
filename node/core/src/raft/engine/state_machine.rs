//! openraft's state machine, and the thread that applies committed entries. A snapshot is just the published view, so taking one is free
//! and pauses no writer.
//!
//! Applying has a dedicated OS thread: a call to the store may stall for hundreds of milliseconds, and must not delay heartbeats or the
//! log.
//!
//! openraft delivers an entry as soon as a quorum has it, which need not include this member. The entry is applied only once it is durable
//! locally, so that after a power failure the state machine is never ahead of the log.

mod apply;
pub(crate) mod input;
pub(crate) mod progress;
#[cfg(test)]
mod tests;

use std::{io, sync::Arc};

use futures::{Stream, TryStreamExt, future::OptionFuture};
use openraft::{
    OptionalSend,
    storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine},
};
use tokio::sync::{mpsc, oneshot, watch};

use self::{apply::ReopenBackoff, progress::ApplyProgress};
use super::{
    log_store::{DurableEnd, LogStore, ProposalLoader},
    snapshot::{self, Snapshot, SnapshotContents, SnapshotMeta},
    types::{self, Entry, LogId, Payload, Responses, StoredMembership, Types},
};
use crate::{
    runtime,
    state::{Machine, Response, View, Views, codec::entry},
    storage::{BulkLoader, Keyspace, Store, StoreError},
};

/// A batch ends when it reaches either limit.
const MAX_BATCH_WRITES: usize = 1024;
const MAX_BATCH_BYTES: usize = 4 << 20;

/// The index after the last entry that this process has made durable in the state machine; 0 if none. Entries applied by an earlier process
/// count only after a flush by this one, because that process may have exited without flushing.
pub(crate) type PersistedEnd = watch::Receiver<u64>;

/// openraft's handle to the apply thread. Dropping it stops the thread.
pub(crate) struct StateMachine {
    applied: Option<LogId>,
    membership: StoredMembership,
    log: LogStore,
    durable: watch::Receiver<DurableEnd>,
    persisted: watch::Sender<u64>,
    views: Views,
    work: mpsc::UnboundedSender<Work>,
}

type Done<T> = oneshot::Sender<io::Result<T>>;

/// A job for the apply thread. Jobs run in order.
enum Work {
    /// Applies entries and returns one response per write.
    Apply(Vec<Entry>, Done<Vec<Response>>),
    /// Like `Persist`, but later jobs do not wait for it. The sender is dropped if the flush fails in the background.
    StartPersist(Done<Arc<View>>),
    /// Makes the applied state durable and returns its view.
    Persist(Done<Arc<View>>),
    /// Replaces the state with a snapshot.
    Install(SnapshotContents, Done<()>),
}

/// Sends a job to the apply thread and waits for the result.
async fn submit<T>(thread: &mpsc::UnboundedSender<Work>, work: impl FnOnce(Done<T>) -> Work) -> io::Result<T> {
    let stopped = || io::Error::other("the apply thread has stopped");
    let (done, result) = oneshot::channel();
    thread.send(work(done)).map_err(|_| stopped())?;
    result.await.map_err(|_| stopped())?
}

/// Sends the result to openraft, which stops listening only during shutdown. Returns whether the job failed.
fn reply<T>(done: Done<T>, outcome: io::Result<T>) -> bool {
    let failed = outcome.is_err();
    let _ = done.send(outcome);
    failed
}

/// The proposer of an entry, and the number of responses that it expects.
struct Waiter {
    responder: Option<ApplyResponder<Types>>,
    responses: usize,
}

/// Resolves when the apply thread has exited. On success, everything applied is durable.
pub(crate) type ApplyExit = oneshot::Receiver<Result<(), StoreError>>;

/// Starts the apply thread. `durable` holds entries back until the log has them on disk, `progress` exposes the thread's activity, and
/// `on_error` is called when an entry cannot be applied.
///
/// # Errors
/// Fails if the stored membership cannot be decoded or the thread cannot be spawned.
pub(crate) fn start<S: Store>(
    machine: Machine<S>,
    log: LogStore,
    durable: watch::Receiver<DurableEnd>,
    progress: Arc<ApplyProgress>,
    on_error: impl Fn(&StoreError) + Send + Sync + 'static,
) -> io::Result<(StateMachine, ApplyExit)> {
    let applied = machine.applied().map(|applied| types::log_id(applied.term, applied.index));
    let membership = snapshot::membership(machine.membership())?;
    let views = machine.views();
    let (work, queue) = mpsc::unbounded_channel();
    let (exit_tx, exit_rx) = oneshot::channel();
    runtime::thread("apply", async move {
        // There is no receiver if the group was dropped without a shutdown.
        drop(exit_tx.send(run(machine, queue, &progress, &on_error).await));
    })?;
    Ok((
        StateMachine {
            applied,
            membership,
            log,
            durable,
            persisted: watch::Sender::new(0),
            views,
            work,
        },
        exit_rx,
    ))
}

async fn run<S: Store>(
    mut machine: Machine<S>,
    mut queue: mpsc::UnboundedReceiver<Work>,
    progress: &ApplyProgress,
    on_error: &(dyn Fn(&StoreError) + Sync),
) -> Result<(), StoreError> {
    let mut backoff = ReopenBackoff::NEW;
    while let Some(work) = queue.recv().await {
        let failed = match work {
            Work::Apply(entries, done) => {
                let outcome = apply::apply(&mut machine, &entries, progress, &mut backoff);
                if let Err(error) = &outcome
                    && let Some(error) = error.get_ref().and_then(|error| error.downcast_ref())
                {
                    on_error(error);
                }
                reply(done, outcome)
            }
            Work::StartPersist(done) => {
                let started = machine.start_persist(|view| {
                    reply(done, Ok(view));
                });
                let recovered = started.or_else(|error| apply::recover(&mut machine, error, progress, &mut backoff));
                if let Err(error) = &recovered {
                    tracing::error!(error = error as &dyn std::error::Error, "cannot flush the state machine");
                }
                recovered.is_err()
            }
            Work::Persist(done) => {
                let outcome = apply::persist(&mut machine, progress, &mut backoff);
                reply(done, outcome.map(|()| machine.views().latest()))
            }
            Work::Install(contents, done) => reply(done, install(&mut machine, contents).map_err(io::Error::other)),
        };
        if failed {
            return Err(StoreError::Failed);
        }
    }
    // Flush, so that the next start has nothing to replay.
    machine.persist()
}

fn install<S: Store>(machine: &mut Machine<S>, contents: SnapshotContents) -> Result<(), StoreError> {
    match contents {
        SnapshotContents::Received(received) => {
            machine.replace(received.set(), received.header.applied)?;
            received.mark_installed();
            Ok(())
        }
        // A view of another member in this process. Only openraft's test suite does this.
        SnapshotContents::View(view) => {
            let stores = machine.stores().ok_or(StoreError::NotReplaceable)?;
            let applied = view.applied().ok_or(StoreError::Closed)?;
            let set = copy(&view, stores.create_next()?)?;
            machine.replace(set, applied)
        }
    }
}

fn copy(view: &View, mut target: Box<dyn BulkLoader>) -> Result<u64, StoreError> {
    for keyspace in Keyspace::ALL {
        let mut rows = view.rows(keyspace);
        loop {
            let chunk = rows.by_ref().take(MAX_BATCH_WRITES).collect::<Result<Vec<_>, _>>()?;
            if chunk.is_empty() {
                break;
            }
            target.write(keyspace, chunk)?;
        }
    }
    target.finish()
}

impl StateMachine {
    pub(crate) fn persisted(&self) -> PersistedEnd {
        self.persisted.subscribe()
    }

    async fn apply_batch(&mut self, entries: Vec<Entry>, waiters: Vec<Waiter>) -> io::Result<()> {
        if let Some(last) = entries.last().map(|entry| entry.log_id.index) {
            let reached =
                |durable: &DurableEnd| matches!(durable, DurableEnd::Failed) || matches!(durable, DurableEnd::Below(end) if last < *end);
            match self.durable.wait_for(reached).await.map(|durable| *durable) {
                Ok(DurableEnd::Below(_)) => {}
                Ok(DurableEnd::Failed) | Err(_) => return Err(io::Error::other("the log has failed, so nothing more is applied")),
            }
        }
        let prefetch = self.log.prefetch_for_apply(&entries);
        let responses = tokio::select! {
            biased;
            responses = submit(&self.work, |done| Work::Apply(entries, done)) => responses?,
            Some(never) = OptionFuture::from(prefetch) => match never {},
        };
        // Respond here: on the apply thread, waking each waiter would cost a system call.
        let mut remaining = responses.into_iter();
        for Waiter { responder, responses } in waiters {
            let chunk = remaining.by_ref().take(responses);
            match responder {
                Some(responder) => responder.send(Responses(chunk.collect())),
                None => chunk.for_each(drop),
            }
        }
        Ok(())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotContents;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        let mut waiters = Vec::new();
        let mut writes = 0;
        let mut bytes = 0;
        let mut proposals = ProposalLoader::default();
        while let Some((entry, responder)) = entries.try_next().await? {
            let (following, _) = entries.size_hint();
            let entry = proposals.load(&self.log, entry, following).await?;
            self.applied = Some(entry.log_id);
            let mut responses = 1;
            match &entry.payload {
                Payload::Blank => {}
                Payload::Normal(data) => {
                    bytes += data.0.len();
                    responses = entry::response_count(&data.0);
                }
                Payload::Membership(membership) => self.membership = StoredMembership::new(Some(entry.log_id), membership.clone()),
            }
            batch.push(entry);
            waiters.push(Waiter { responder, responses });
            writes += responses;
            if writes >= MAX_BATCH_WRITES || bytes >= MAX_BATCH_BYTES {
                self.apply_batch(std::mem::take(&mut batch), std::mem::take(&mut waiters)).await?;
                writes = 0;
                bytes = 0;
            }
        }
        if batch.is_empty() {
            Ok(())
        } else {
            self.apply_batch(batch, waiters).await
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            work: self.work.clone(),
            persisted: self.persisted.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, contents: SnapshotContents) -> Result<(), io::Error> {
        submit(&self.work, |done| Work::Install(contents, done)).await?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.persisted
            .send_replace(meta.last_log_id.map_or(0, |id| id.index.saturating_add(1)));
        tracing::info!(applied = ?meta.last_log_id, "installed a received snapshot");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        snapshot::from_view(self.views.latest())
    }
}

/// Flushes the state machine and returns the durable view as a snapshot, which allows the log to be purged.
pub(crate) struct Builder {
    work: mpsc::UnboundedSender<Work>,
    persisted: watch::Sender<u64>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotContents;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let view = match submit(&self.work, Work::StartPersist).await {
            Ok(view) => view,
            // The apply thread waits for disk space, or reports the cause.
            Err(_) => submit(&self.work, Work::Persist).await?,
        };
        let end = view.applied().map_or(0, |applied| applied.index.saturating_add(1));
        // A later snapshot may have been installed meanwhile.
        self.persisted.send_modify(|persisted| *persisted = end.max(*persisted));
        let empty = Arc::clone(&view);
        Ok(snapshot::from_view(view)?.unwrap_or_else(|| Snapshot {
            meta: SnapshotMeta::default(),
            snapshot: SnapshotContents::View(empty),
        }))
    }
}
