//! Rewrites finished files, on a thread of its own: the apply thread only decides what goes. In: chores of the [`index`](super::ledger). Out: files
//! without what has gone. Absent: errors. What cannot be rewritten is dropped with all that came before it, and readers are told.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::JoinHandle,
};

use super::{
    feeds::FeedState,
    footer::{Extent, Footer, Position},
    frame::{self, FrameHeader},
    index::{CompactionTask, Rewrite},
    segment::{Frame, Segment},
};
use crate::state::TenantId;

/// What is written at once.
const WRITE_CHUNK_BYTES: usize = 256 << 10;
/// What is flushed at once: the log is on the same disk, and waits behind a large flush.
const FLUSH_INTERVAL_BYTES: u64 = 4 << 20;

/// The thread; it has ended when this is dropped.
pub(super) struct Compactor {
    wake: Option<mpsc::SyncSender<()>>,
    stop: Arc<AtomicBool>,
    retention_ms: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

struct Worker {
    shared: Arc<FeedState>,
    directory: PathBuf,
    segment_bytes: u64,
    max_bytes: u64,
    retention_ms: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Compactor {
    /// `full` is the size of a file, `most` the bound of all.
    pub(super) fn start(shared: Arc<FeedState>, directory: PathBuf, segment_bytes: u64, max_bytes: u64) -> io::Result<Compactor> {
        let (wake, woken) = mpsc::sync_channel(1);
        let (stop, retention_ms) = (Arc::<AtomicBool>::default(), Arc::new(AtomicU64::new(u64::MAX)));
        let worker = Worker {
            shared,
            directory,
            segment_bytes,
            max_bytes,
            retention_ms: Arc::clone(&retention_ms),
            stop: Arc::clone(&stop),
        };
        let run = move || {
            while woken.recv().is_ok() {
                while !worker.is_stopped() && worker.run_task() {}
            }
        };
        let thread = std::thread::Builder::new().name("history".to_owned()).spawn(run)?;
        Ok(Compactor {
            wake: Some(wake),
            stop,
            retention_ms,
            thread: Some(thread),
        })
    }

    /// There may be something to do.
    pub(super) fn wake(&self, retention_ms: u64) {
        self.retention_ms.store(retention_ms, Ordering::Relaxed);
        if let Some(wake) = &self.wake {
            // Full: it will look again anyway.
            let _ = wake.try_send(());
        }
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.wake = None;
        if let Some(thread) = self.thread.take() {
            // A panic has been told.
            let _ = thread.join();
        }
    }
}

impl Worker {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Does what is next; false when there is nothing to do.
    fn run_task(&self) -> bool {
        let files = &self.shared.files;
        let retention_ms = self.retention_ms.load(Ordering::Relaxed);
        let task = files.index().next_task(self.segment_bytes, self.max_bytes, retention_ms);
        match task {
            None => return false,
            Some(CompactionTask::WriteFooter(segment, footer)) => match segment.write_footer(&footer) {
                Ok(()) => files.index().set_has_footer(&segment),
                Err(error) => drop(files.discard_damaged(&segment, Some(&error))),
            },
            Some(CompactionTask::Rewrite(rewrite)) => {
                if let (Err(error), Some(last)) = (self.rewrite(&rewrite), rewrite.old.last())
                    && !self.is_stopped()
                {
                    files.discard_damaged(last, Some(&error));
                }
            }
        }
        true
    }

    fn rewrite(&self, rewrite: &Rewrite) -> io::Result<()> {
        let Some(first) = rewrite.old.first() else { return Ok(()) };
        let new = Segment::create_temp(&self.directory, first.first.position())?;
        let mut copier = Copier::new(&new);
        if rewrite.live > 0 {
            for old in &rewrite.old {
                copier.copy_from(old, rewrite, &self.stop)?;
            }
        }
        copier.finish(rewrite)?;
        let new = Arc::new(new);
        {
            let mut index = self.shared.files.index();
            let Some(position) = index.index_of(rewrite) else { return Ok(()) };
            // With the lock, so that no one removes the old file by the name that is the new one's now.
            new.persist()?;
            index.replace(position, rewrite, new);
        }
        // The others go when the new one is certainly there.
        sync_directory(&self.directory)?;
        rewrite.old.iter().skip(1).for_each(|old| old.remove());
        Ok(())
    }
}

/// Makes the names of files durable.
pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    std::fs::File::open(directory)?.sync_all()
}

/// A file that gets what stays of others.
struct Copier<'n> {
    new: &'n Segment,
    buffer: Vec<u8>,
    end: u64,
    flushed: u64,
    /// Up to where its marks go.
    reached: u64,
    extents: std::collections::HashMap<TenantId, Extent>,
}

impl<'n> Copier<'n> {
    fn new(new: &'n Segment) -> Self {
        Copier {
            new,
            buffer: Vec::with_capacity(WRITE_CHUNK_BYTES),
            end: new.end(),
            flushed: new.end(),
            reached: new.first.revision,
            extents: std::collections::HashMap::new(),
        }
    }

    /// Batches of which nothing stays share a mark with the next one.
    fn copy_from(&mut self, old: &Segment, rewrite: &Rewrite, stop: &AtomicBool) -> io::Result<()> {
        let mut cursor = old.cursor(old.first);
        let mut has_kept = false;
        loop {
            match cursor.next_frame()? {
                Frame::End => return Ok(()),
                Frame::Change(header) if rewrite.keeps(&header) => {
                    let body = cursor.read_body(&header)?;
                    frame::write_frame(&header, &body, &mut self.buffer);
                    self.account(&header);
                    has_kept = true;
                }
                Frame::Change(header) => cursor.skip_body(&header)?,
                Frame::Mark(boundary) => {
                    if std::mem::take(&mut has_kept) {
                        self.mark(boundary.position());
                    }
                    if stop.load(Ordering::Relaxed) {
                        return Err(io::ErrorKind::Interrupted.into());
                    }
                }
            }
            if self.buffer.len() >= WRITE_CHUNK_BYTES {
                self.write()?;
            }
        }
    }

    fn account(&mut self, header: &FrameHeader) {
        let extent = self.extents.entry(header.tenant).or_insert(Extent {
            segment_start: self.new.first.revision,
            bytes: 0,
            last: Position::default(),
        });
        extent.bytes += frame::HEADER_BYTES as u64 + header.body_len();
        extent.last = header.position();
    }

    fn mark(&mut self, end: Position) {
        frame::write_mark(self.reached, end, &mut self.buffer);
        self.reached = end.revision;
    }

    fn write(&mut self) -> io::Result<()> {
        self.new.write(&self.buffer, self.end)?;
        self.end += self.buffer.len() as u64;
        self.buffer.clear();
        if self.end - self.flushed >= FLUSH_INTERVAL_BYTES {
            self.new.flush()?;
            self.flushed = self.end;
        }
        Ok(())
    }

    fn finish(mut self, rewrite: &Rewrite) -> io::Result<()> {
        if self.reached < rewrite.through.revision {
            self.mark(rewrite.through);
        }
        self.write()?;
        self.new.publish(self.end);
        self.new.write_footer(&Footer {
            through: rewrite.through,
            extents: self.extents.into_iter().collect(),
            gaps: rewrite.gaps.iter().map(|(tenant, gap)| (*tenant, *gap)).collect(),
        })
    }
}

impl Rewrite {
    fn keeps(&self, header: &FrameHeader) -> bool {
        let is_dropped = self.gaps.get(&header.tenant).is_some_and(|gap| header.revision <= gap.revision);
        !is_dropped && !self.deleted.contains(&header.tenant)
    }
}
