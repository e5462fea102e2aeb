//! Fills a new database with rows that come sorted. In: rows, keyspace by keyspace. Out: a directory with all of them on disk, or none.
//! Absent: where the rows come from, and whether they are whole.
//!
//! The rows go straight into tables and past the journal. That is right for a new database and for no other one: fjall loses ingested
//! rows at the next start when the keyspace was cleared before (docs/adr/0001). The database has a thread of its own, because it can
//! only be filled from one place; the few batches that wait for it are what holds up the sender.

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

/// Batches that may wait for the disk.
const QUEUE_BATCHES: usize = 2;

enum Message {
    Rows(Keyspace, Vec<Row>),
    Finish,
}

/// A database that is being filled.
pub(super) struct FjallLoader {
    generation: u64,
    sender: mpsc::SyncSender<Message>,
    /// None once it has said how it ended.
    thread: Option<JoinHandle<Result<(), StoreError>>>,
}

impl FjallLoader {
    pub(super) fn start(directory: &Path, generation: u64) -> Result<Self, StoreError> {
        let (sender, receiver) = mpsc::sync_channel(QUEUE_BATCHES);
        let path = directory.to_owned();
        let thread = thread::Builder::new().name("load-store".to_owned()).spawn(move || {
            let filled = fill(&path, receiver);
            if !matches!(filled, Ok(true)) {
                // Given up, or failed: the directory is of no more use.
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

    /// How the thread ends.
    fn join(&mut self) -> Result<(), StoreError> {
        let result = self.thread.take().and_then(|thread| thread.join().ok());
        result.unwrap_or(Err(StoreError::Failed))
    }
}

impl BulkLoader for FjallLoader {
    fn write(&mut self, keyspace: Keyspace, rows: Vec<Row>) -> Result<(), StoreError> {
        // It ends before the last step only when it has failed.
        self.sender.send(Message::Rows(keyspace, rows)).or_else(|_| self.join())
    }

    fn finish(mut self: Box<Self>) -> Result<u64, StoreError> {
        // Gone already, it says why.
        let _ = self.sender.send(Message::Finish);
        self.join().map(|()| self.generation)
    }
}

/// Whether all rows have come: then they are on disk.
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

/// Takes the rows of one keyspace; answers the first step that is not of them.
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
            // Given up: what was not finished is removed with its directory.
            Err(_) => return Ok(None),
        }
    };
    ingestion.finish().map_err(failed)?;
    Ok(next)
}

/// The database's own flushes cover its tables and its journal; this covers the rest, and the names.
fn make_durable(directory: &Path) -> Result<(), StoreError> {
    flush_all(directory)?;
    flush_directory(directory.parent().unwrap_or(Path::new(".")))
}
