//! Read access to the rows of format 1. The database is opened without background threads and no keyspace is created, so nothing is
//! flushed or compacted. The only change is the engine's own recovery, which 0.1.0 also runs at each start.

use std::path::Path;

use bytes::Bytes;
use fjall::{Database, KeyspaceCreateOptions};
use kvfleet_node_core::runtime::descriptors::FdBudget;
use kvfleet_node_state::{
    state::rows::keys,
    storage::{FjallStoreManager, Keyspace, Row, StoreError},
};

use super::row;

/// The row format of release 0.1.0.
pub(super) const FORMAT: u64 = 1;
/// The keyspaces of format 1.
pub(super) const KEYSPACES: [Keyspace; 5] = [Keyspace::Meta, Keyspace::Tenants, Keyspace::Usage, Keyspace::Records, Keyspace::Ttl];

/// Scans read each block once, so a cache is of little use.
const BLOCK_CACHE_BYTES: u64 = 1 << 20;

/// Whether the current database has more keyspaces than format 1. This check avoids opening the database twice at every later start.
pub(super) fn has_later_layout(folder: &Path) -> bool {
    let Ok(Some(directory)) = FjallStoreManager::current(folder) else {
        return false;
    };
    // fjall has one folder for each keyspace, and one for itself.
    std::fs::read_dir(directory.join("keyspaces")).is_ok_and(|folders| folders.count() > KEYSPACES.len() + 1)
}

/// The current rows of a data directory; empty if it has none.
#[derive(Default)]
pub(super) struct OldRows {
    format: Option<u64>,
    keyspaces: Vec<(Keyspace, fjall::Keyspace)>,
    _database: Option<Database>,
}

impl OldRows {
    pub(super) fn open(folder: &Path) -> Result<Self, StoreError> {
        // Without the file `version`, fjall would create a database.
        let Some(path) = FjallStoreManager::current(folder)?.filter(|path| path.join("version").exists()) else {
            return Ok(OldRows::default());
        };
        let failed = |source| StoreError::Open {
            path: path.clone(),
            source,
        };
        let builder = Database::builder(&path)
            .cache_size(BLOCK_CACHE_BYTES)
            .max_cached_files(Some(FdBudget::current().store))
            .worker_threads_unchecked(0);
        let database = builder.open().map_err(failed)?;
        let mut keyspaces = Vec::new();
        for keyspace in KEYSPACES.into_iter().filter(|keyspace| database.keyspace_exists(keyspace.name())) {
            let handle = database.keyspace(keyspace.name(), KeyspaceCreateOptions::default);
            keyspaces.push((keyspace, handle.map_err(failed)?));
        }
        let mut rows = OldRows {
            format: None,
            keyspaces,
            _database: Some(database),
        };
        let format = rows.meta(keys::FORMAT)?;
        rows.format = format.and_then(|row| row.as_ref().try_into().ok()).map(u64::from_be_bytes);
        if rows.format.is_none() && rows.scan(Keyspace::Meta).next().is_some() {
            return Err(StoreError::damaged(Keyspace::Meta, "the format is missing"));
        }
        if rows.format == Some(FORMAT)
            && let Some(lost) = KEYSPACES.into_iter().find(|keyspace| rows.handle(*keyspace).is_none())
        {
            return Err(StoreError::damaged(lost, "the keyspace is missing"));
        }
        Ok(rows)
    }

    /// The stored format number, or `None` if there are no rows.
    pub(super) fn format(&self) -> Option<u64> {
        self.format
    }

    pub(super) fn applied_index(&self) -> Result<Option<u64>, StoreError> {
        let applied = self.meta(keys::APPLIED)?.as_ref().map(row::applied).transpose();
        Ok(applied
            .map_err(|error| StoreError::damaged(Keyspace::Meta, error))?
            .map(|id| id.index))
    }

    /// The stored digest, or 0 for an empty store.
    pub(super) fn digest(&self) -> Result<u128, StoreError> {
        let digest = self.meta(keys::DIGEST)?.as_ref().map_or(Ok(0), row::digest);
        digest.map_err(|error| StoreError::damaged(Keyspace::Meta, error))
    }

    /// All rows of a keyspace, in key order.
    pub(super) fn scan(&self, keyspace: Keyspace) -> impl Iterator<Item = Result<Row, StoreError>> {
        self.handle(keyspace).into_iter().flat_map(fjall::Keyspace::iter).map(move |guard| {
            let (key, value) = guard.into_inner().map_err(read_failed(keyspace))?;
            Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
        })
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let row = self.handle(Keyspace::Meta).map_or(Ok(None), |meta| meta.get(key));
        Ok(row.map_err(read_failed(Keyspace::Meta))?.map(Bytes::from_owner))
    }

    fn handle(&self, keyspace: Keyspace) -> Option<&fjall::Keyspace> {
        self.keyspaces.iter().find(|(name, _)| *name == keyspace).map(|(_, handle)| handle)
    }
}

fn read_failed(keyspace: Keyspace) -> impl FnOnce(fjall::Error) -> StoreError {
    let keyspace = keyspace.name();
    move |source| StoreError::Read { keyspace, source }
}
