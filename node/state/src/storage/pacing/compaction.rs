//! Makes a compaction flush its output in steps. fjall flushes each file only at its end, and the last one under a lock that reads need.
//!
//! A compaction filter is the only code that fjall calls during a compaction. This one keeps every row, and also reports the end of a
//! compaction into the last level.

use std::{
    fs::{self, File},
    io,
    panic::AssertUnwindSafe,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};

use crate::storage::budget::STEP_BYTES;
use crate::storage::keyspace::{Keyspace, PerKeyspace};
use crate::storage::open_keyspaces::OpenKeyspaces;

/// A filter cannot see the size of a blob, so it checks the files by time. The fastest compaction writes about one step in this interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// Files to watch per directory. Concurrent flushes and compactions create files too, so the output need not be the newest one.
const WATCHED_FILES: usize = 6;
/// A smaller remainder is left to the engine's own flush.
const MIN_LAST_STEP_BYTES: u64 = STEP_BYTES / 8;

/// The compaction filters of one database.
#[derive(Clone, Default)]
pub(crate) struct CompactionPacer(Arc<PerKeyspace<Arc<KeyspacePacer>>>);

impl CompactionPacer {
    /// Returns the function that assigns a filter to each keyspace by its name.
    pub(crate) fn assigner(&self) -> impl Fn(&str) -> Option<Arc<dyn Factory>> + use<> {
        let pacers = Arc::clone(&self.0);
        move |name| {
            let keyspace = Keyspace::ALL.into_iter().find(|keyspace| keyspace.name() == name)?;
            Some(Arc::clone(pacers.get(keyspace)) as Arc<dyn Factory>)
        }
    }

    /// Starts pacing. The directory of a keyspace is known only once it is open.
    ///
    /// `on_last_level` runs without the engine's locks, before the output of a compaction into the last level replaces its input.
    pub(crate) fn attach(&self, keyspaces: &OpenKeyspaces, on_last_level: impl Fn(Keyspace) + Clone + Send + Sync + 'static) {
        for keyspace in Keyspace::ALL {
            let pacer = self.0.get(keyspace);
            let on_last_level = on_last_level.clone();
            pacer.directory.get_or_init(|| keyspaces.get(keyspace).path().to_owned());
            pacer.on_last_level.get_or_init(|| Arc::new(move || on_last_level(keyspace)));
        }
    }
}

type Hook = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
struct KeyspacePacer {
    directory: OnceLock<PathBuf>,
    on_last_level: AssertUnwindSafe<OnceLock<Hook>>,
}

impl Factory for KeyspacePacer {
    fn name(&self) -> &str {
        "pacing"
    }

    // The engine holds its locks during this call, so the directories are listed later.
    fn make_filter(&self, context: &Context) -> Box<dyn CompactionFilter> {
        let outputs = |keyspace: &PathBuf| ["tables", "blobs"].map(|name| OutputDirectory::new(keyspace.join(name)));
        Box::new(PacingFilter {
            outputs: self.directory.get().into_iter().flat_map(outputs).collect(),
            next_check: Instant::now(),
            on_finish: if context.is_last_level {
                self.on_last_level.get().cloned()
            } else {
                None
            },
        })
    }
}

struct PacingFilter {
    outputs: Vec<OutputDirectory>,
    next_check: Instant,
    on_finish: Option<Hook>,
}

impl PacingFilter {
    fn flush(&mut self, min_bytes: u64) {
        // Most keyspaces have no `blobs` directory.
        self.outputs.retain_mut(|output| output.refresh().is_ok());
        for output in &mut self.outputs {
            // A file may have been deleted. Linux also reports a failed flush to the engine, whose descriptor was open before it.
            output.files.retain_mut(|file| file.flush(min_bytes).is_ok());
        }
    }
}

impl CompactionFilter for PacingFilter {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if Instant::now() >= self.next_check {
            self.flush(STEP_BYTES);
            self.next_check = Instant::now() + CHECK_INTERVAL;
        }
        Ok(Verdict::Keep)
    }

    fn finish(mut self: Box<Self>) {
        self.flush(MIN_LAST_STEP_BYTES);
        if let Some(hook) = self.on_finish {
            hook();
        }
    }
}

/// The newest files of a directory whose files are named by ascending numbers.
struct OutputDirectory {
    path: PathBuf,
    /// Modification time at the last listing.
    modified: Option<SystemTime>,
    files: Vec<OutputFile>,
}

impl OutputDirectory {
    fn new(path: PathBuf) -> Self {
        OutputDirectory {
            path,
            modified: None,
            files: Vec::new(),
        }
    }

    /// Lists the directory if it has changed.
    fn refresh(&mut self) -> io::Result<()> {
        let modified = fs::metadata(&self.path)?.modified()?;
        let previous = self.modified.replace(modified);
        if previous == Some(modified) {
            return Ok(());
        }
        let known = std::mem::take(&mut self.files);
        for path in newest_files(&self.path)? {
            let flushed_bytes = match known.iter().find(|file| file.path == path) {
                Some(file) => file.flushed_bytes,
                // The first listing precedes the compaction's first write.
                None if previous.is_none() => fs::metadata(&path).map_or(0, |metadata| metadata.len()),
                None => 0,
            };
            self.files.push(OutputFile { path, flushed_bytes });
        }
        Ok(())
    }
}

fn newest_files(directory: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    let entries = fs::read_dir(directory)?.flatten();
    let mut numbers: Vec<u64> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    numbers.sort_unstable();
    Ok(numbers
        .into_iter()
        .rev()
        .take(WATCHED_FILES)
        .map(|number| directory.join(number.to_string())))
}

struct OutputFile {
    path: PathBuf,
    flushed_bytes: u64,
}

impl OutputFile {
    /// Flushes the file if it has grown by `min_bytes`.
    fn flush(&mut self, min_bytes: u64) -> io::Result<()> {
        let length = fs::metadata(&self.path)?.len();
        if length >= self.flushed_bytes + min_bytes {
            File::open(&self.path)?.sync_data()?;
            #[cfg(test)]
            tests::STEPS.with_borrow_mut(|steps| steps.push(length - self.flushed_bytes));
            self.flushed_bytes = length;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::storage::{engine::Engine, recovery::OnInconsistency};

    thread_local! {
        /// Bytes of each flush on this thread.
        pub(super) static STEPS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
    }

    #[test]
    fn compaction_flushes_its_output_in_steps_and_keeps_every_row() {
        const ROWS: u32 = 12_000;
        let directory = tempfile::tempdir().unwrap();
        let engine = Engine::open(directory.path(), OnInconsistency::Refuse).unwrap();
        let records = engine.keyspaces.get(Keyspace::Records);
        let mut rng = fastrand::Rng::with_seed(1);
        let mut value = [0; 1_000];
        for key in 0..ROWS {
            rng.fill(&mut value);
            records.insert(key.to_be_bytes(), value).unwrap();
        }
        records.rotate_memtable_and_wait().unwrap();
        records.major_compact().unwrap();

        let steps = STEPS.take();
        let written = records.disk_space();
        assert!(steps.len() > 1, "{steps:?}");
        let unflushed = written.checked_sub(steps.iter().sum());
        assert!(unflushed.is_some_and(|bytes| bytes < STEP_BYTES / 2), "{steps:?} of {written}");
        assert_eq!(records.len().unwrap(), ROWS as usize);
    }
}
