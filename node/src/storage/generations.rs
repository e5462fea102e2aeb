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
    durable::{failed, flush_directory},
    error::StoreError,
    fjall_store::FjallStore,
    flush_watch::FlushWatch,
    loading::Loading,
    store::{Incoming, Stores},
};

/// The file that names the set in use.
const POINTER: &str = "CURRENT";
/// The pointer while it is being written.
const NEXT_POINTER: &str = "CURRENT.tmp";

/// The folder with all sets. A cheap handle.
#[derive(Clone)]
pub struct FjallStores {
    folder: Arc<Folder>,
}

struct Folder {
    path: PathBuf,
    /// The name of the next set. Names are numbers that only rise.
    next: AtomicU64,
    flushes: FlushWatch,
}

impl FjallStores {
    /// Opens the set in use; the first call makes one. Then removes what a crash has left of others. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadPointer`], [`StoreError::Files`], and those of opening the store.
    pub fn open(folder: &Path) -> Result<FjallStore, StoreError> {
        let current = current_or_first(folder)?;
        let store = FjallStore::open(&folder.join(current.to_string()))?;
        Ok(Self::keep_only(folder, current)?.one(store))
    }

    /// Removes every set but the current one, without opening that. The caller has checked that it is intact. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadPointer`], [`StoreError::Files`].
    pub fn unopened(folder: &Path) -> Result<Self, StoreError> {
        Self::keep_only(folder, current_or_first(folder)?)
    }

    /// The directory of the current set, if there is a pointer. Writes nothing. Blocks.
    ///
    /// # Errors
    /// [`StoreError::BadPointer`], [`StoreError::Files`].
    pub fn current(folder: &Path) -> Result<Option<PathBuf>, StoreError> {
        Ok(read_pointer(folder)?.map(|set| folder.join(set.to_string())))
    }

    fn keep_only(folder: &Path, current: u64) -> Result<Self, StoreError> {
        let mut next = current + 1;
        for set in sets(folder)? {
            if set != current {
                let left = folder.join(set.to_string());
                tracing::info!(directory = %left.display(), "removing a set of rows that is not in use");
                match std::fs::remove_dir_all(&left) {
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed("remove", &left)(error)),
                    Ok(()) | Err(_) => {}
                }
            }
            next = next.max(set.saturating_add(1));
        }
        Ok(FjallStores {
            folder: Arc::new(Folder {
                path: folder.to_owned(),
                next: AtomicU64::new(next),
                flushes: FlushWatch::default(),
            }),
        })
    }

    /// A store as one of these sets.
    fn one(&self, store: FjallStore) -> FjallStore {
        store.among(Arc::new(self.clone()), self.folder.flushes.clone())
    }

    /// The directory of a set.
    pub fn directory(&self, set: u64) -> PathBuf {
        self.folder.path.join(set.to_string())
    }
}

impl Stores for FjallStores {
    type Store = FjallStore;

    fn create_next(&self) -> Result<Box<dyn Incoming>, StoreError> {
        let set = self.folder.next.fetch_add(1, Ordering::Relaxed);
        let incoming = Loading::start(&self.directory(set), set)?;
        Ok(Box::new(incoming))
    }

    fn open(&self, set: u64) -> Result<FjallStore, StoreError> {
        Ok(self.one(FjallStore::open(&self.directory(set))?))
    }

    fn make_current(&self, set: u64) -> Result<(), StoreError> {
        point(&self.folder.path, set)
    }

    fn discard(&self, set: u64) {
        // What stays is removed at the next start.
        let _ = std::fs::remove_dir_all(self.directory(set));
    }
}

/// The number of the current set. A folder without a pointer gets one to set 0.
fn current_or_first(folder: &Path) -> Result<u64, StoreError> {
    std::fs::create_dir_all(folder).map_err(failed("create", folder))?;
    match read_pointer(folder)? {
        Some(current) => Ok(current),
        None => point(folder, 0).map(|()| 0),
    }
}

fn read_pointer(folder: &Path) -> Result<Option<u64>, StoreError> {
    let pointer = folder.join(POINTER);
    match std::fs::read(&pointer) {
        Ok(found) => {
            // What is no text is no name either.
            let found = String::from_utf8_lossy(&found).into_owned();
            let name = found.trim_end();
            // One number, one name: `00` is another directory than `0`.
            let number = name.parse::<u64>().ok().filter(|number| number.to_string() == name);
            let whole = number.filter(|number| *number == 0 || folder.join(name).is_dir());
            whole.map(Some).ok_or(StoreError::BadPointer { path: pointer, found })
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // A set without a pointer was never in use, unless the file was removed by hand.
            if let Some(found) = sets(folder)?.first() {
                let found = format!("nothing (and there is a directory {found})");
                return Err(StoreError::BadPointer { path: pointer, found });
            }
            Ok(None)
        }
        Err(source) => Err(failed("read", &pointer)(source)),
    }
}

/// The numbers of the directories in the folder, ascending.
fn sets(folder: &Path) -> Result<Vec<u64>, StoreError> {
    let entries = std::fs::read_dir(folder).map_err(failed("list", folder))?;
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.map_err(failed("list", folder))?.file_name();
        let number = name.to_str().and_then(|name| name.parse::<u64>().ok());
        found.extend(number.filter(|number| name == *number.to_string()));
    }
    found.sort_unstable();
    Ok(found)
}

/// Makes `CURRENT` name a set: the content is flushed before the name, the name before we go on.
fn point(folder: &Path, set: u64) -> Result<(), StoreError> {
    let (pointer, next) = (folder.join(POINTER), folder.join(NEXT_POINTER));
    let mut file = File::create(&next).map_err(failed("create", &next))?;
    file.write_all(set.to_string().as_bytes()).map_err(failed("write", &next))?;
    file.sync_all().map_err(failed("flush", &next))?;
    std::fs::rename(&next, &pointer).map_err(failed("rename", &next))?;
    flush_directory(folder)
}
