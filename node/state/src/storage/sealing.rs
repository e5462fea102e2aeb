//! Keeps the tables behind the synced journal: a memtable is sealed only after its batches are synced (docs/internals/adr/0071).
//!
//! fjall's worker syncs the journal, and then flushes every sealed memtable of a keyspace, including one that was sealed after the sync.
//! A power loss would then leave a table with batches that the other keyspaces have lost.
//!
//! fjall seals a full memtable at any time after the batch that filled it. So that batch is synced before it enters the memtable. The
//! [`Engine`](super::engine::Engine) seals all other memtables itself, through [`Sealer::seal`].

use fjall::{AbstractTree as _, Database, OwnedWriteBatch, PersistMode, UserKey, UserValue};
use lsm_tree::{InternalValue, MemtableId};

use super::{
    keyspace::{Keyspace, PerKeyspace},
    open_keyspaces::OpenKeyspaces,
};

/// A write batch that knows how many bytes it adds to each memtable.
pub(super) struct Batch<'a> {
    keyspaces: &'a OpenKeyspaces,
    rows: OwnedWriteBatch,
    added_bytes: PerKeyspace<u64>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(database: &Database, keyspaces: &'a OpenKeyspaces) -> Self {
        Batch {
            keyspaces,
            // `Buffer` writes the batch to the operating system, so it survives a process crash without an fsync.
            rows: database.batch().durability(Some(PersistMode::Buffer)),
            added_bytes: PerKeyspace::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn insert(&mut self, keyspace: Keyspace, key: impl Into<UserKey>, value: impl Into<UserValue>) {
        let key = key.into();
        let value = value.into();
        self.count(keyspace, key.len() + value.len());
        self.rows.insert(self.keyspaces.get(keyspace), key, value);
    }

    pub(super) fn remove(&mut self, keyspace: Keyspace, key: impl Into<UserKey>) {
        let key = key.into();
        self.count(keyspace, key.len());
        self.rows.remove(self.keyspaces.get(keyspace), key);
    }

    /// Counts a row as its memtable does.
    fn count(&mut self, keyspace: Keyspace, row_bytes: usize) {
        *self.added_bytes.get_mut(keyspace) += (row_bytes + size_of::<InternalValue>()) as u64;
    }
}

/// Syncs the journal before a memtable can be sealed. All batches must pass through it.
#[derive(Default)]
pub(super) struct Sealer {
    /// All batches with a lower sequence number are synced.
    synced_seqno: u64,
    /// Memtables that fjall may have been asked to seal although they are not full.
    requested: PerKeyspace<Option<MemtableId>>,
}

impl Sealer {
    /// Passes the rows of `batch` to `commit`. They are synced if fjall may seal one of their memtables afterwards.
    pub(super) fn commit<T>(
        &mut self,
        database: &Database,
        batch: Batch<'_>,
        commit: impl FnOnce(OwnedWriteBatch) -> fjall::Result<T>,
    ) -> fjall::Result<T> {
        let active = |keyspace| batch.keyspaces.get(keyspace).tree.active_memtable();
        let mut needs_sync = false;
        let mut already_full = Vec::new();
        for (keyspace, added) in batch.added_bytes.into_iter().filter(|(_, added)| *added > 0) {
            let memtable = active(keyspace);
            let limit = keyspace.options().memtable_bytes;
            needs_sync |= memtable.size() + added > limit;
            needs_sync |= *self.requested.get(keyspace) == Some(memtable.id());
            if memtable.size() > limit {
                already_full.push(keyspace);
            }
        }
        if !needs_sync {
            return commit(batch.rows);
        }

        let committed = commit(batch.rows.durability(Some(PersistMode::SyncData)))?;
        self.synced_seqno = database.seqno();
        // Each batch for a full memtable asks a worker to seal the active one. If an earlier request has just replaced the full
        // memtable, the new request names its successor.
        for keyspace in already_full {
            *self.requested.get_mut(keyspace) = Some(active(keyspace).id());
        }
        Ok(committed)
    }

    /// Queues the active memtable of `tree` for a flush, unless it is empty.
    pub(super) fn seal(&mut self, database: &Database, tree: &fjall::Keyspace) -> fjall::Result<()> {
        if tree.tree.active_memtable().get_highest_seqno() >= Some(self.synced_seqno) {
            database.persist(PersistMode::SyncData)?;
            self.synced_seqno = database.seqno();
        }
        tree.rotate_memtable().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{engine::Engine, recovery::OnInconsistency};

    const SMALL: Keyspace = Keyspace::Accounts;
    const LIMIT: usize = SMALL.options().memtable_bytes as usize;
    /// The bytes that a memtable counts for a row of [`put`], besides its value.
    const OVERHEAD: usize = 1 + size_of::<InternalValue>();

    fn open() -> (Engine, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        (Engine::open(directory.path(), OnInconsistency::Refuse).unwrap(), directory)
    }

    fn batch(engine: &Engine, keyspace: Keyspace, value_bytes: usize) -> Batch<'_> {
        let mut batch = engine.batch();
        batch.insert(keyspace, [0], vec![7; value_bytes]);
        batch
    }

    fn put(engine: &Engine, keyspace: Keyspace, value_bytes: usize) {
        engine.commit(batch(engine, keyspace, value_bytes)).unwrap();
    }

    fn is_synced(engine: &Engine, keyspace: Keyspace) -> bool {
        engine.keyspaces.get(keyspace).tree.get_highest_seqno() < Some(engine.sealer.lock().synced_seqno)
    }

    #[test]
    fn only_the_batch_that_fills_a_memtable_is_synced() {
        let (engine, _directory) = open();
        let tree = &engine.keyspaces.get(SMALL).tree;
        put(&engine, SMALL, LIMIT / 2 - OVERHEAD);
        put(&engine, SMALL, LIMIT / 2 - OVERHEAD);
        assert_eq!(tree.active_memtable().size(), LIMIT as u64);
        assert!(!is_synced(&engine, SMALL));

        let mut deletion = engine.batch();
        deletion.remove(SMALL, [0]);
        engine.commit(deletion).unwrap();
        assert!(is_synced(&engine, SMALL));
    }

    #[test]
    fn memtable_that_is_sealed_behind_a_pending_flush_is_synced() {
        let (engine, _directory) = open();
        let tree = &engine.keyspaces.get(SMALL).tree;
        // A worker that has synced the journal waits here, and then takes both memtables.
        let _flush_lock = tree.get_flush_lock();
        for sealed in 1..=2 {
            put(&engine, SMALL, 1);
            assert!(!is_synced(&engine, SMALL));
            engine.flush(SMALL).unwrap();
            assert_eq!(tree.sealed_memtable_count(), sealed);
            assert!(is_synced(&engine, SMALL));
        }
    }

    #[test]
    fn successor_of_a_memtable_that_was_sealed_during_a_commit_is_synced() {
        let (engine, _directory) = open();
        let handle = engine.keyspaces.get(SMALL);
        // Fills the memtable without a request to the workers.
        handle.tree.insert([0], vec![7; LIMIT], engine.database.seqno());
        let commit_and_seal = |rows: OwnedWriteBatch| rows.commit().and_then(|()| handle.rotate_memtable());
        let rows = batch(&engine, SMALL, 1);
        engine.sealer.lock().commit(&engine.database, rows, commit_and_seal).unwrap();

        put(&engine, SMALL, 1);
        assert!(is_synced(&engine, SMALL));
    }

    #[test]
    fn memtables_that_keep_two_full_journals_are_synced_and_sealed_by_the_next_batch() {
        let (engine, _directory) = open();
        let pinning = &engine.keyspaces.get(SMALL).tree;
        put(&engine, SMALL, 1);
        let id = pinning.active_memtable().id();
        // These rows stay below the limit of their memtable, so only the explicit flush starts a journal.
        while engine.database.journal_count() < 3 {
            put(&engine, Keyspace::Values, 8_001_000);
            engine.keyspaces.get(Keyspace::Values).rotate_memtable_and_wait().unwrap();
            assert_eq!(pinning.active_memtable().id(), id, "fjall has sealed a memtable without a sync");
        }

        put(&engine, SMALL, 1);
        assert_ne!(pinning.active_memtable().id(), id);
        assert!(is_synced(&engine, SMALL));
    }
}
