//! The sets of rows of one member: `CURRENT` names the directory beside it that is in use.
//!
//! ```text
//! sm/CURRENT   the name of a directory
//!   /0/        a fjall database
//!   /1/        another one: being received, or replaced and waiting for its last reader
//! ```
//!
//! A received set takes the place of the one in use by a change of that file alone, so a crash leaves the one or the other. Whatever
//! `CURRENT` does not name is removed at the next start, after the set that it does name was opened: nothing is thrown away before its
//! replacement is known to be good. Absent: what rows mean, and the decision to replace a set.

use std::{
    fs::File,
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{
    bulk_load::FjallLoader,
    durable::{flush_directory, io_error},
    error::StoreError,
    fjall_store::FjallStore,
    flush_monitor::FlushMonitor,
    store::{BulkLoader, StoreManager},
};

/// The file that names the set in use.
const CURRENT_FILE: &str = "CURRENT";
/// The pointer while it is being written.
const CURRENT_TEMP_FILE: &str = "CURRENT.tmp";

/// The folder with all sets. A cheap handle.
#[derive(Clone)]
pub struct FjallStoreManager {
    root: Arc<Root>,
}

struct Root {
    path: PathBuf,
    /// The name of the next set. Names are numbers that only rise.
    next: AtomicU64,
    monitor: FlushMonitor,
}

impl FjallStoreManager {
    /// Opens the set in use; the first call makes one. Then removes what a crash has left of others. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadCurrentFile`], [`StoreError::Files`], and those of opening the store.
    pub fn open(root: &Path) -> Result<FjallStore, StoreError> {
        let current = current_or_first(root)?;
        let store = FjallStore::open(&root.join(current.to_string()))?;
        Ok(Self::keep_only(root, current)?.adopt(store))
    }

    /// Removes every set but the current one, without opening that. The caller has checked that it is intact. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadCurrentFile`], [`StoreError::Files`].
    pub fn without_opening(root: &Path) -> Result<Self, StoreError> {
        Self::keep_only(root, current_or_first(root)?)
    }

    /// The directory of the current set, if there is a pointer. Writes nothing. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadCurrentFile`], [`StoreError::Files`].
    pub fn current(root: &Path) -> Result<Option<PathBuf>, StoreError> {
        Ok(read_current(root)?.map(|generation| root.join(generation.to_string())))
    }

    fn keep_only(root: &Path, current: u64) -> Result<Self, StoreError> {
        let mut next = current + 1;
        for generation in list_generations(root)? {
            if generation != current {
                let unused = root.join(generation.to_string());
                tracing::info!(directory = %unused.display(), "removing a set of rows that is not in use");
                match std::fs::remove_dir_all(&unused) {
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(io_error("remove", &unused)(error)),
                    Ok(()) | Err(_) => {}
                }
            }
            next = next.max(generation.saturating_add(1));
        }
        Ok(FjallStoreManager {
            root: Arc::new(Root {
                path: root.to_owned(),
                next: AtomicU64::new(next),
                monitor: FlushMonitor::default(),
            }),
        })
    }

    /// A store as one of these sets.
    fn adopt(&self, store: FjallStore) -> FjallStore {
        store.with_manager(Arc::new(self.clone()), self.root.monitor.clone())
    }

    /// The directory of a set.
    pub fn directory(&self, generation: u64) -> PathBuf {
        self.root.path.join(generation.to_string())
    }
}

impl StoreManager for FjallStoreManager {
    type Store = FjallStore;

    fn create_next(&self) -> Result<Box<dyn BulkLoader>, StoreError> {
        let generation = self.root.next.fetch_add(1, Ordering::Relaxed);
        let loader = FjallLoader::start(&self.directory(generation), generation)?;
        Ok(Box::new(loader))
    }

    fn open(&self, generation: u64) -> Result<FjallStore, StoreError> {
        Ok(self.adopt(FjallStore::open(&self.directory(generation))?))
    }

    fn make_current(&self, generation: u64) -> Result<(), StoreError> {
        write_current(&self.root.path, generation)
    }

    fn discard(&self, generation: u64) {
        // What stays is removed at the next start.
        let _ = std::fs::remove_dir_all(self.directory(generation));
    }
}

/// The number of the current set. A folder without a pointer gets one to set 0.
fn current_or_first(root: &Path) -> Result<u64, StoreError> {
    std::fs::create_dir_all(root).map_err(io_error("create", root))?;
    match read_current(root)? {
        Some(current) => Ok(current),
        None => write_current(root, 0).map(|()| 0),
    }
}

fn read_current(root: &Path) -> Result<Option<u64>, StoreError> {
    let pointer = root.join(CURRENT_FILE);
    match std::fs::read(&pointer) {
        Ok(found) => {
            // What is no text is no name either.
            let found = String::from_utf8_lossy(&found).into_owned();
            let name = found.trim_end();
            // One number, one name: `00` is another directory than `0`.
            let number = name.parse::<u64>().ok().filter(|number| number.to_string() == name);
            let valid = number.filter(|number| *number == 0 || root.join(name).is_dir());
            valid.map(Some).ok_or(StoreError::BadCurrentFile { path: pointer, found })
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // A set without a pointer was never in use, unless the file was removed by hand.
            if let Some(found) = list_generations(root)?.first() {
                let found = format!("nothing (and there is a directory {found})");
                return Err(StoreError::BadCurrentFile { path: pointer, found });
            }
            Ok(None)
        }
        Err(source) => Err(io_error("read", &pointer)(source)),
    }
}

/// The numbers of the directories in the folder, ascending.
fn list_generations(root: &Path) -> Result<Vec<u64>, StoreError> {
    let entries = std::fs::read_dir(root).map_err(io_error("list", root))?;
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.map_err(io_error("list", root))?.file_name();
        let number = name.to_str().and_then(|name| name.parse::<u64>().ok());
        found.extend(number.filter(|number| name == *number.to_string()));
    }
    found.sort_unstable();
    Ok(found)
}

/// Makes `CURRENT` name a set: the content is flushed before the name, the name before we go on.
fn write_current(root: &Path, generation: u64) -> Result<(), StoreError> {
    let (pointer, next) = (root.join(CURRENT_FILE), root.join(CURRENT_TEMP_FILE));
    let mut file = File::create(&next).map_err(io_error("create", &next))?;
    file.write_all(generation.to_string().as_bytes())
        .map_err(io_error("write", &next))?;
    file.sync_all().map_err(io_error("flush", &next))?;
    std::fs::rename(&next, &pointer).map_err(io_error("rename", &next))?;
    flush_directory(root)
}
