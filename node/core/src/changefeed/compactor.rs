//! Background compaction. A dedicated thread runs the tasks that the [`index`](super::index) plans, so the apply thread only decides what
//! to drop. If a task fails, its segments and all older ones are discarded, and reads of them fail.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::JoinHandle,
    time::Duration,
};

use super::{
    feeds::FeedState,
    files::sync_directory,
    footer::{Extent, Footer, Position},
    frame::{self, FrameHeader},
    index::{CompactionTask, Rewrite},
    segment::{Frame, Segment},
};
use crate::{state::TenantId, storage::CommitStatus};

const WRITE_CHUNK_BYTES: usize = 256 << 10;
/// Bytes between flushes. The Raft log shares the disk and would stall behind one large flush.
const FLUSH_INTERVAL_BYTES: u64 = 4 << 20;
/// The active segment is flushed each time it has grown by this much. That shortens the flush of the store, which holds up commits.
pub(super) const EARLY_FLUSH_BYTES: u64 = 16 << 20;
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A handle to the compaction thread. Dropping it stops and joins the thread.
pub(super) struct Compactor {
    wake: Option<mpsc::SyncSender<()>>,
    stop: Arc<AtomicBool>,
    retention_ms: Arc<AtomicU64>,
    commits: Arc<OnceLock<Arc<CommitStatus>>>,
    thread: Option<JoinHandle<()>>,
}

struct Worker {
    shared: Arc<FeedState>,
    directory: PathBuf,
    segment_bytes: u64,
    max_bytes: u64,
    retention_ms: Arc<AtomicU64>,
    commits: Arc<OnceLock<Arc<CommitStatus>>>,
    stop: Arc<AtomicBool>,
}

impl Compactor {
    /// `segment_bytes` is the target size of a segment and `max_bytes` the limit for all segments.
    pub(super) fn start(shared: Arc<FeedState>, directory: PathBuf, segment_bytes: u64, max_bytes: u64) -> io::Result<Compactor> {
        let (wake, woken) = mpsc::sync_channel(1);
        let stop = Arc::<AtomicBool>::default();
        let retention_ms = Arc::new(AtomicU64::new(u64::MAX));
        let commits = Arc::default();
        let worker = Worker {
            commits: Arc::clone(&commits),
            shared,
            directory,
            segment_bytes,
            max_bytes,
            retention_ms: Arc::clone(&retention_ms),
            stop: Arc::clone(&stop),
        };
        let run = move || {
            crate::runtime::lower_priority();
            while woken.recv().is_ok() {
                worker.run_round();
            }
        };
        let thread = std::thread::Builder::new().name("history".to_owned()).spawn(run)?;
        Ok(Compactor {
            wake: Some(wake),
            commits,
            stop,
            retention_ms,
            thread: Some(thread),
        })
    }

    pub(super) fn set_commit_status(&self, status: Arc<CommitStatus>) {
        self.commits.get_or_init(|| status);
    }

    /// Wakes the thread to check for tasks.
    pub(super) fn wake(&self, retention_ms: u64) {
        self.retention_ms.store(retention_ms, Ordering::Relaxed);
        if let Some(wake) = &self.wake {
            // If the channel is full, a wakeup is already pending.
            let _ = wake.try_send(());
        }
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.wake = None;
        if let Some(thread) = self.thread.take() {
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}

impl Worker {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Waits until the store has committed the current revision, and runs the tasks up to there.
    fn run_round(&self) {
        let files = &self.shared.files;
        let revision = files.index().end();
        if let Some(is_committed) = self.commits.get().map(|commits| commits.barrier()) {
            while !is_committed() && !self.is_stopped() {
                std::thread::sleep(COMMIT_POLL_INTERVAL);
            }
        }
        while !self.is_stopped() && self.run_task(revision) {}
        if !self.is_stopped() && files.index().active().is_some_and(|active| active.end() >= EARLY_FLUSH_BYTES) {
            files.flush(&self.directory);
        }
    }

    /// Runs the next task. Returns false if there is none.
    fn run_task(&self, committed: u64) -> bool {
        let files = &self.shared.files;
        let retention_ms = self.retention_ms.load(Ordering::Relaxed);
        let task = files.index().next_task(committed, self.segment_bytes, self.max_bytes, retention_ms);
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
            // Rename under the lock, or deleting the old segment could unlink the new file, which has the same name.
            new.persist()?;
            index.replace(position, rewrite, new);
        }
        // Delete the other sources only once the rename is durable.
        sync_directory(&self.directory)?;
        rewrite.old.iter().skip(1).for_each(|old| old.remove());
        Ok(())
    }
}

/// Copies live changes into a new segment.
struct Copier<'n> {
    new: &'n Segment,
    buffer: Vec<u8>,
    end: u64,
    flushed: u64,
    /// The revision of the last mark written.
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

    /// Copies the live changes of `old`. A batch without live changes shares the next batch's mark.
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
