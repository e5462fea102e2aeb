//! Frees the space of deleted files in steps.
//!
//! The kernel frees a file when its last name and its last descriptor are gone. The releaser keeps a descriptor of every large file, so the
//! owner's `unlink` and `close` return at once. When only that descriptor is left, it truncates the file step by step.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, VecDeque},
    fs::{self, File, Metadata},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{DirEntryExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use crate::{
    locked::Locked,
    resources::descriptors::FdBudget,
    storage::budget::{STEP_BYTES, tmpfs_bytes},
};

const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// With thousands of files or connections, the interval grows to this multiple of a scan's duration, up to [`MAX_SCAN_INTERVAL`].
const SCAN_COOLDOWN_FACTOR: u32 = 50;
const MAX_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Bounds of the pause after a step, which otherwise equals the step's duration. A file system may discard blocks after the step returns.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// A step frees at least this fraction of the backlog, so that the releaser keeps up with any rate of deletions.
const BACKLOG_DIVISOR: u64 = 512;

/// Handle to the thread that frees deleted files. The thread closes its files and exits when the last clone is dropped.
#[derive(Clone)]
pub struct FileReleaser(Arc<Shared>);

struct Shared {
    is_suspended: AtomicBool,
    /// Locked during disk operations.
    files: Locked<HeldFiles>,
}

impl FileReleaser {
    /// Starts a suspended releaser for the files below `directories`. It ignores a tmpfs, where a held file would use memory.
    pub fn start(mut directories: Vec<PathBuf>) -> io::Result<Self> {
        directories.retain(|directory| tmpfs_bytes(directory).is_none());
        let releaser = FileReleaser::new(HeldFiles::new(directories, FdBudget::current().held_files));
        let weak = Arc::downgrade(&releaser.0);
        std::thread::Builder::new().name("file-releaser".to_owned()).spawn(move || {
            while let Some(pause) = weak.upgrade().map(|shared| FileReleaser(shared).run()) {
                std::thread::sleep(pause);
            }
        })?;
        Ok(releaser)
    }

    fn new(files: HeldFiles) -> Self {
        FileReleaser(Arc::new(Shared {
            is_suspended: AtomicBool::new(true),
            files: Locked::new(files),
        }))
    }

    /// Frees all deleted files at once, and holds no file until [`FileReleaser::resume`]. Returns false if it was already suspended. Blocks.
    pub fn suspend(&self) -> bool {
        let was_running = !self.0.is_suspended.swap(true, Ordering::Relaxed);
        if was_running {
            self.0.files.lock().close_all();
        }
        was_running
    }

    /// Lets the releaser hold files from its next scan on.
    pub fn resume(&self) {
        self.0.is_suspended.store(false, Ordering::Relaxed);
    }

    /// Does the work that is due, and returns the pause until the next call.
    fn run(&self) -> Duration {
        let mut files = self.0.files.lock();
        if self.0.is_suspended.load(Ordering::Relaxed) {
            return SCAN_INTERVAL;
        }
        if Instant::now() >= files.next_scan {
            files.scan();
        }
        let started = Instant::now();
        if files.unused.is_empty() {
            return files.next_scan.saturating_duration_since(started);
        }
        files.free_step();
        started.elapsed().clamp(MIN_PAUSE, MAX_PAUSE)
    }
}

/// A directory entry. The inode number distinguishes a file from one that has replaced it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FileName {
    inode: u64,
    path: PathBuf,
}

struct HeldFile {
    name: FileName,
    file: File,
}

struct UnusedFile {
    file: File,
    length: u64,
}

struct HeldFiles {
    directories: Vec<PathBuf>,
    /// Limit of the three lists together.
    max_files: usize,
    named: Vec<HeldFile>,
    /// Files without a name that another descriptor of this process may still read.
    deleted: Vec<HeldFile>,
    /// Files that may be truncated, oldest first.
    unused: VecDeque<UnusedFile>,
    next_scan: Instant,
}

impl HeldFiles {
    fn new(directories: Vec<PathBuf>, max_files: usize) -> Self {
        HeldFiles {
            directories,
            max_files,
            named: Vec::new(),
            deleted: Vec::new(),
            unused: VecDeque::new(),
            next_scan: Instant::now(),
        }
    }

    fn close_all(&mut self) {
        self.unused.clear();
        self.deleted.clear();
        self.named.clear();
    }

    /// Opens new files, and queues those that are no longer used.
    fn scan(&mut self) {
        let started = Instant::now();
        let mut names = BTreeSet::new();
        self.directories.iter().for_each(|directory| list_files(directory, &mut names));
        let missing = self.named.extract_if(.., |held| !names.remove(&held.name));
        // A file that was renamed, or that has another hard link, is only closed.
        self.deleted
            .extend(missing.filter(|held| held.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)));

        let free_slots = self
            .max_files
            .saturating_sub(self.named.len() + self.deleted.len() + self.unused.len());
        self.named.extend(names.into_iter().filter_map(open_if_large).take(free_slots));

        if !self.deleted.is_empty()
            && let Err(error) = self.queue_unused()
        {
            tracing::debug!(%error, "freeing deleted files at once");
        }
        self.next_scan = Instant::now() + (started.elapsed() * SCAN_COOLDOWN_FACTOR).clamp(SCAN_INTERVAL, MAX_SCAN_INTERVAL);
    }

    /// Queues the deleted files that have no other descriptor. An error closes the remaining files, which is always safe.
    fn queue_unused(&mut self) -> io::Result<()> {
        let deleted = std::mem::take(&mut self.deleted);
        let in_use = deleted_inodes_in_use(&deleted)?;
        let mut flushed = Vec::new();
        for held in deleted {
            let metadata = held.file.metadata()?;
            if in_use.contains(&metadata.ino()) {
                self.deleted.push(held);
                continue;
            }
            // The deletion must be durable first, or a power loss could restore the name of a truncated file.
            let parent = held.name.path.ancestors().skip(1).find(|parent| parent.is_dir());
            let parent = parent.ok_or(io::ErrorKind::NotFound)?.to_owned();
            if !flushed.contains(&parent) {
                File::open(&parent)?.sync_all()?;
                flushed.push(parent);
            }
            self.unused.push_back(UnusedFile {
                file: held.file,
                length: metadata.len(),
            });
        }
        Ok(())
    }

    fn free_step(&mut self) {
        let backlog: u64 = self.unused.iter().map(|unused| unused.length).sum();
        let mut remaining = (backlog / BACKLOG_DIVISOR).max(STEP_BYTES);
        while remaining > 0
            && let Some(mut unused) = self.unused.pop_front()
        {
            let freed = remaining.min(unused.length);
            remaining -= freed;
            unused.length -= freed;
            // Without the flush, a journaling file system would discard the blocks of many steps together at its next commit.
            let truncated = unused.file.set_len(unused.length).and_then(|()| unused.file.sync_data());
            // After an error, closing the file frees the rest.
            if truncated.is_ok() && unused.length > 0 {
                self.unused.push_front(unused);
            }
        }
    }
}

/// Adds the regular files below `directory`. Skips what it cannot list, and follows no symbolic link.
fn list_files(directory: &Path, names: &mut BTreeSet<FileName>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        // NFS gives a deleted file a hidden name until it is closed.
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => list_files(&entry.path(), names),
            Ok(kind) if kind.is_file() && !is_hidden => {
                names.insert(FileName {
                    inode: entry.ino(),
                    path: entry.path(),
                });
            }
            Ok(_) | Err(_) => {}
        }
    }
}

fn open_if_large(name: FileName) -> Option<HeldFile> {
    // The link count shows a deletion only on a file system that counts links.
    let should_hold = |metadata: &Metadata| metadata.len() > STEP_BYTES && metadata.nlink() > 0;
    fs::metadata(&name.path).ok().filter(should_hold)?;
    let file = File::options().write(true).open(&name.path).ok()?;
    Some(HeldFile { name, file })
}

/// Returns the inode numbers of the deleted files that this process has open, apart from the descriptors in `own`. A deleted file cannot
/// be opened again, so a file that is missing here stays unused.
fn deleted_inodes_in_use(own: &[HeldFile]) -> io::Result<BTreeSet<u64>> {
    let own: BTreeSet<u64> = own.iter().filter_map(|held| held.file.as_raw_fd().try_into().ok()).collect();
    let mut inodes = BTreeSet::new();
    for entry in fs::read_dir("/proc/self/fd")? {
        let entry = entry?;
        let descriptor = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if descriptor.is_some_and(|descriptor: u64| own.contains(&descriptor)) {
            continue;
        }
        match fs::metadata(entry.path()) {
            Ok(metadata) if metadata.nlink() == 0 => {
                inodes.insert(metadata.ino());
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(inodes)
}
