//! Manages the generations of a member's state store. Each generation is a numbered directory, and `CURRENT` names the one in use.
//!
//! ```text
//! sm/CURRENT   name of the current generation
//!   /0/        a fjall database
//!   /1/        another database: being received, or replaced and waiting for its last reader
//! ```
//!
//! A received generation is installed by replacing only `CURRENT`, so a crash leaves either the old or the new one. The next start removes
//! the other generations, but only after it has opened the current one: no data is deleted before its replacement is known to be good.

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

const CURRENT_FILE: &str = "CURRENT";
const CURRENT_TEMP_FILE: &str = "CURRENT.tmp";

/// Handle to the directory of all generations. Cheap to clone.
#[derive(Clone)]
pub struct FjallStoreManager {
    root: Arc<Root>,
}

struct Root {
    path: PathBuf,
    /// Number of the next generation. Numbers only increase.
    next: AtomicU64,
    monitor: FlushMonitor,
}

impl FjallStoreManager {
    /// Opens or creates the current generation, then removes all others. Blocks.
    pub fn open(root: &Path) -> Result<FjallStore, StoreError> {
        let current = current_or_first(root)?;
        let store = FjallStore::open(&root.join(current.to_string()))?;
        Ok(Self::keep_only(root, current)?.adopt(store))
    }

    /// Makes a new, empty generation the current one. The next [`FjallStoreManager::open`] removes the others, so the caller must be able
    /// to compute all rows again. Blocks.
    pub fn start_over(root: &Path) -> Result<(), StoreError> {
        let generation = list_generations(root)?.last().map_or(0, |last| last.saturating_add(1));
        let directory = root.join(generation.to_string());
        std::fs::create_dir(&directory).map_err(io_error("create", &directory))?;
        flush_directory(root)?;
        write_current(root, generation)
    }

    /// Removes all generations except the current one, without opening it. The caller must have checked that it is intact. Blocks.
    pub fn without_opening(root: &Path) -> Result<Self, StoreError> {
        Self::keep_only(root, current_or_first(root)?)
    }

    /// Returns the directory of the current generation, or `None` if `CURRENT` does not exist. Writes nothing. Blocks.
    pub fn current(root: &Path) -> Result<Option<PathBuf>, StoreError> {
        Ok(read_current(root)?.map(|generation| root.join(generation.to_string())))
    }

    fn keep_only(root: &Path, current: u64) -> Result<Self, StoreError> {
        let mut next = current + 1;
        for generation in list_generations(root)? {
            if generation != current {
                let unused = root.join(generation.to_string());
                tracing::info!(directory = %unused.display(), "removing an unused generation of the state store");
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

    fn adopt(&self, store: FjallStore) -> FjallStore {
        store.with_manager(Arc::new(self.clone()), self.root.monitor.clone())
    }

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
        // After an error, the next start removes the directory.
        let _ = std::fs::remove_dir_all(self.directory(generation));
    }
}

/// Returns the number of the current generation. Creates `CURRENT` with generation 0 if it is missing.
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
            // Invalid UTF-8 is rejected below, like any other invalid name.
            let found = String::from_utf8_lossy(&found).into_owned();
            let name = found.trim_end();
            // Accept only the canonical spelling: `00` and `0` are different directories.
            let number = name.parse::<u64>().ok().filter(|number| number.to_string() == name);
            let valid = number.filter(|number| *number == 0 || root.join(name).is_dir());
            valid.map(Some).ok_or(StoreError::BadCurrentFile { path: pointer, found })
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // `CURRENT` is written before the first generation is created, so it must have been deleted if a generation exists.
            if let Some(found) = list_generations(root)?.first() {
                let found = format!("nothing (and there is a directory {found})");
                return Err(StoreError::BadCurrentFile { path: pointer, found });
            }
            Ok(None)
        }
        Err(source) => Err(io_error("read", &pointer)(source)),
    }
}

/// Returns the numbers of all generations in ascending order.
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

/// Atomically and durably sets `CURRENT` to `generation`.
fn write_current(root: &Path, generation: u64) -> Result<(), StoreError> {
    let pointer = root.join(CURRENT_FILE);
    let next = root.join(CURRENT_TEMP_FILE);
    let mut file = File::create(&next).map_err(io_error("create", &next))?;
    file.write_all(generation.to_string().as_bytes())
        .map_err(io_error("write", &next))?;
    file.sync_all().map_err(io_error("flush", &next))?;
    std::fs::rename(&next, &pointer).map_err(io_error("rename", &next))?;
    flush_directory(root)
}
