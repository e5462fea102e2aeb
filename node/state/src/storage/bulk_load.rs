//! Bulk-loads sorted rows into a new database. An unfinished database is removed.
//!
//! Rows are ingested directly into tables, bypassing the journal. This is safe only for a new database: fjall loses ingested rows at the
//! next start if the keyspace was cleared before (docs/internals/adr/0001). A dedicated thread owns the database, because an ingestion must be driven
//! from one place. Its short queue applies back-pressure to the sender.

use std::{
    path::Path,
    sync::mpsc,
    thread::{self, JoinHandle},
};

use super::{
    durable::{flush_all, flush_directory, io_error},
    error::StoreError,
    fjall_store::FjallStore,
    keyspace::Keyspace,
    store::{BulkLoader, Row, Store},
};

/// Number of batches that can be queued for the loader thread.
const QUEUE_BATCHES: usize = 2;

enum Message {
    Rows(Keyspace, Vec<Row>),
    Finish,
}

/// Handle to the thread that fills a new database.
pub(super) struct FjallLoader {
    generation: u64,
    sender: mpsc::SyncSender<Message>,
    /// `None` once the thread has been joined.
    thread: Option<JoinHandle<Result<(), StoreError>>>,
}

impl FjallLoader {
    pub(super) fn start(directory: &Path, generation: u64) -> Result<Self, StoreError> {
        let (sender, receiver) = mpsc::sync_channel(QUEUE_BATCHES);
        let path = directory.to_owned();
        let thread = thread::Builder::new().name("load-store".to_owned()).spawn(move || {
            let filled = fill(&path, receiver);
            if !matches!(filled, Ok(true)) {
                // The load was cancelled or has failed.
                drop(std::fs::remove_dir_all(&path));
            }
            filled.map(drop)
        });
        let thread = Some(thread.map_err(io_error("start a thread to fill", directory))?);
        Ok(FjallLoader {
            generation,
            sender,
            thread,
        })
    }

    /// Waits for the thread and returns its result.
    fn join(&mut self) -> Result<(), StoreError> {
        let result = self.thread.take().and_then(|thread| thread.join().ok());
        result.unwrap_or(Err(StoreError::Failed))
    }
}

impl BulkLoader for FjallLoader {
    fn write(&mut self, keyspace: Keyspace, rows: Vec<Row>) -> Result<(), StoreError> {
        // The thread exits early only on an error.
        self.sender.send(Message::Rows(keyspace, rows)).or_else(|_| self.join())
    }

    fn finish(mut self: Box<Self>) -> Result<u64, StoreError> {
        // If the thread has already exited, `join` returns its error.
        let _ = self.sender.send(Message::Finish);
        self.join().map(|()| self.generation)
    }
}

/// Returns true once all rows are durable, or false if the load was cancelled.
fn fill(directory: &Path, receiver: mpsc::Receiver<Message>) -> Result<bool, StoreError> {
    let mut store = FjallStore::open(directory)?;
    let mut next = receiver.recv().ok();
    while let Some(Message::Rows(keyspace, rows)) = next {
        next = fill_keyspace(&store, keyspace, rows, &receiver)?;
    }
    let finished = next.is_some();
    if finished {
        store.persist()?;
        drop(store);
        make_durable(directory)?;
    }
    Ok(finished)
}

/// Ingests the rows of one keyspace, and returns the first message that does not belong to it.
fn fill_keyspace(
    store: &FjallStore,
    keyspace: Keyspace,
    mut rows: Vec<Row>,
    receiver: &mpsc::Receiver<Message>,
) -> Result<Option<Message>, StoreError> {
    let count = rows.len();
    let failed = |source| StoreError::Write { rows: count, source };
    let mut ingestion = store.tree(keyspace)?.start_ingestion().map_err(failed)?;
    let next = loop {
        for (key, value) in rows {
            ingestion.write(key.as_ref(), value.as_ref()).map_err(failed)?;
        }
        match receiver.recv() {
            Ok(Message::Rows(same, more)) if same == keyspace => rows = more,
            Ok(other) => break Some(other),
            // Cancelled. The partial data is removed with the directory.
            Err(_) => return Ok(None),
        }
    };
    ingestion.finish().map_err(failed)?;
    Ok(next)
}

/// The engine flushes its tables and its journal. This flushes the remaining files and the directories.
fn make_durable(directory: &Path) -> Result<(), StoreError> {
    flush_all(directory)?;
    flush_directory(directory.parent().unwrap_or(Path::new(".")))
}
