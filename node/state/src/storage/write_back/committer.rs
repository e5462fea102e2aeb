//! The commit threads, which write sealed layers to the engine and flush it. Only one of them works at a time.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
    thread::JoinHandle,
};

use fjall::PersistMode;

#[cfg(any(test, feature = "testing"))]
use super::queue::hook::CommitStage;
use super::{
    layer::{Layer, Version},
    queue::{CommitJob, CommitQueue, Priority},
};
use crate::{
    resources,
    storage::{
        durable::io_error,
        engine::{BatchSnapshot, Engine},
        error::StoreError,
        keyspace::{Keyspace, PerKeyspace},
    },
};

/// Dropping it waits for the running commit and releases the engine. The queue keeps the uncommitted layers.
pub(crate) struct CommitThreads {
    committer: Committer,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Clone)]
struct Committer {
    queue: Arc<CommitQueue>,
    engine: Arc<Engine>,
}

impl CommitThreads {
    /// Commits the layers that a failed engine has left in `queue`, and starts the threads. Blocks.
    pub(crate) fn start(queue: &Arc<CommitQueue>, engine: &Arc<Engine>) -> Result<Self, StoreError> {
        let committer = Committer {
            queue: Arc::clone(queue),
            engine: Arc::clone(engine),
        };
        committer.check_last_commit()?;
        let threads = Vec::new();
        let mut started = CommitThreads { committer, threads };
        queue.rebase(Some(engine.latest()));
        started.committer.commit_remaining()?;
        for (name, priority) in [("commit", Priority::Low), ("commit-urgent", Priority::Normal)] {
            let committer = started.committer.clone();
            let thread = std::thread::Builder::new()
                .name(name.to_owned())
                .spawn(move || committer.run(priority));
            started
                .threads
                .push(thread.map_err(io_error("start a commit thread for", &engine.directory))?);
        }
        Ok(started)
    }

    /// Stops the threads and commits the remaining layers. Blocks.
    pub(crate) fn close(mut self) -> Result<(), StoreError> {
        self.join();
        self.committer.commit_remaining()
    }

    fn join(&mut self) {
        self.committer.queue.stop();
        for thread in self.threads.drain(..) {
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}

impl Drop for CommitThreads {
    fn drop(&mut self) {
        self.join();
        self.committer.queue.rebase(None);
    }
}

impl Committer {
    fn run(&self, priority: Priority) {
        if priority == Priority::Low {
            resources::lower_priority();
        }
        let thread = std::fs::read_link("/proc/thread-self").ok();
        let stat: Option<Arc<Path>> = thread.map(|thread| Path::new("/proc").join(thread).join("stat").into());
        while let Some(job) = self.queue.next_job(priority) {
            self.run_job(job, stat.clone());
        }
    }

    fn commit_remaining(&self) -> Result<(), StoreError> {
        while let Some(job) = self.queue.next_remaining_job()? {
            self.run_job(job, None);
        }
        Ok(())
    }

    /// Fails if the reopened engine has lost a commit. The layers would hide that, because they include the applied index.
    fn check_last_commit(&self) -> Result<(), StoreError> {
        let meta = self.engine.keyspaces.get(Keyspace::Meta);
        for rows in self.queue.possible_last_commits() {
            let mut is_stored = true;
            for (key, value) in rows {
                is_stored &= meta.get(key).map_err(StoreError::read(Keyspace::Meta))?.as_deref() == value.as_deref();
            }
            if is_stored {
                return Ok(());
            }
        }
        Err(StoreError::damaged(
            Keyspace::Meta,
            "the last commit is missing after reopening the store",
        ))
    }

    /// `stat` is the status file of this thread in `/proc`.
    fn run_job(&self, job: CommitJob, stat: Option<Arc<Path>>) {
        let calls = &job.status.calls;
        // fjall makes a batch visible once it is in the journal. After that, it only waits for lagging flushes or compactions, which can
        // take many seconds.
        let before = self.engine.database.visible_seqno();
        let database = self.engine.database.clone();
        let is_exempt = move || database.visible_seqno() > before || stat.as_deref().is_some_and(is_runnable);
        let written = calls.track_unless(is_exempt, || {
            if let Some(hook) = &*job.status.before_commit.lock() {
                hook();
            }
            self.write(&job.layer)
        });
        let mut outcome = written.map(|snapshot| self.queue.set_committed(&job.layer, snapshot));
        drop(job.layer);
        let (before_sync, on_durable): (Vec<_>, Vec<_>) =
            job.flushes.into_iter().map(|flush| (flush.before_sync, flush.on_durable)).unzip();
        if outcome.is_ok() && !on_durable.is_empty() {
            // `before_sync` flushes the change history, which is about as large as the rows.
            outcome = calls.track_flush(2 * job.unflushed_bytes, || {
                before_sync.into_iter().for_each(|run| run());
                self.sync().map_err(|source| StoreError::Persist { source })
            });
        }
        let is_durable = outcome.is_ok();
        // The error must be stored before a cancelled caller asks for it.
        self.queue.finish(outcome);
        if is_durable {
            on_durable.into_iter().for_each(|run| run());
        }
    }

    fn write(&self, layer: &Layer) -> Result<BatchSnapshot, StoreError> {
        let engine = &self.engine;
        let mut batch = engine.batch();
        let mut written = 0;
        let mut deleted = PerKeyspace::<usize>::default();
        for keyspace in Keyspace::ALL {
            layer.for_each(keyspace, |key, version| match version {
                Version::Put(value) => {
                    written += key.len() + value.len();
                    batch.insert(keyspace, key.clone(), value.clone());
                }
                Version::Delete(old_len) => {
                    written += key.len();
                    // A compaction will free the row and its tombstone.
                    *deleted.get_mut(keyspace) += 2 * key.len() + old_len.unwrap_or_else(|| self.stored_len(keyspace, key));
                    batch.remove(keyspace, key.clone());
                }
            });
        }
        let rows = batch.len();
        let failed = |source| StoreError::Write { rows, source };
        #[cfg(any(test, feature = "testing"))]
        self.queue.hook.reach(CommitStage::BeforeWrite).map_err(failed)?;
        let snapshot = engine.commit(batch).map_err(failed)?;
        #[cfg(any(test, feature = "testing"))]
        self.queue.hook.reach(CommitStage::AfterWrite).map_err(failed)?;
        engine.written_bytes.fetch_add(written as u64, Ordering::Relaxed);
        for (keyspace, bytes) in deleted {
            engine.deleted_bytes.get(keyspace).fetch_add(bytes as u64, Ordering::Relaxed);
        }
        Ok(snapshot)
    }

    /// Estimates the length of a stored value. Reads only the index, and leaves errors to the reads that need a row.
    fn stored_len(&self, keyspace: Keyspace, key: &[u8]) -> usize {
        if !keyspace.options().has_large_rows() {
            return 0;
        }
        self.engine.keyspaces.get(keyspace).size_of(key).ok().flatten().unwrap_or(0) as usize
    }

    fn sync(&self) -> fjall::Result<()> {
        #[cfg(any(test, feature = "testing"))]
        self.queue.hook.reach(CommitStage::BeforeSync)?;
        self.engine.database.persist(PersistMode::SyncAll)
    }
}

/// Whether a thread is running or waits for a CPU, and so does not wait for the disk.
fn is_runnable(stat: &Path) -> bool {
    std::fs::read_to_string(stat).is_ok_and(|stat| stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R')))
}
