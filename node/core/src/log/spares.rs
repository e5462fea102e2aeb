//! Pool of spare segments: files that are zeroed in advance or recycled after a purge. A background thread does the slow work, so that
//! groups do not wait for it.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;

use super::{
    disk::{Disk, File},
    record::Salt,
    repair,
    segment::{self, FileKind, LogMeta, Segment, SegmentHeader},
    state,
};
use crate::runtime::descriptors;

/// A file ready to become a segment.
pub(super) struct Spare {
    pub(super) name: String,
    pub(super) file: Arc<dyn File>,
    pub(super) capacity: u64,
}

impl Spare {
    /// Durably turns the file into the segment that follows `group`. Nothing refers to the segment before this returns.
    pub(super) fn activate(self, disk: &dyn Disk, salt: Salt, sequence: u64, group: u64, meta: &LogMeta) -> io::Result<Segment> {
        let Self { name, file, capacity } = self;
        let header = SegmentHeader {
            capacity,
            sequence,
            salt,
            group,
            first_index: meta.next_index().unwrap_or(0),
            purged: meta.purged,
            vote: meta.vote,
            committed: meta.committed,
        };
        file.write_at(&segment::preamble(&header, &meta.mark(group)), 0)?;
        file.flush()?;
        disk.rename(&name, &segment::name(sequence))?;
        disk.flush_dir()?;
        Ok(Segment {
            sequence,
            capacity,
            max_index: None,
            file,
        })
    }
}

/// Whether the error means that disk space, the disk quota or file descriptors are exhausted. These conditions are temporary and leave no
/// partial write.
pub(super) fn is_exhausted(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) || descriptors::is_exhausted(error)
}

/// Creates, zeroes and flushes a temporary file of `capacity` bytes.
pub(super) fn prepare(disk: &dyn Disk, number: u64, capacity: u64) -> io::Result<Spare> {
    let name = segment::temp_name(number);
    let file = disk.create(&name)?;
    if let Err(error) = repair::zero(file.as_ref(), 0, capacity) {
        // The partial file may have taken all free space. If it cannot be removed, the next start removes it.
        if let Err(error) = disk.remove(&name) {
            tracing::warn!(file = disk.display_path(&name), %error, "cannot remove an unfinished segment");
        }
        return Err(error);
    }
    Ok(Spare { name, file, capacity })
}

pub(super) struct SparePool {
    shared: Arc<Shared>,
    /// `None` in the simulation, where the caller does the work.
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    /// Receives every error except resource exhaustion, which the writer handles when it needs the next segment.
    log: Arc<state::Shared>,
    disk: Arc<dyn Disk>,
    next_number: AtomicU64,
    queue: Mutex<Queue>,
    wake: Condvar,
}

#[derive(Default)]
struct Queue {
    ready: Vec<Spare>,
    retired: Vec<Segment>,
    requested: bool,
    closing: bool,
}

impl SparePool {
    /// Adopts the existing spares of the right size. Deletes the other spares and all temporary files.
    pub(super) fn open(log: Arc<state::Shared>, disk: Arc<dyn Disk>) -> io::Result<Self> {
        let capacity = log.options.segment_bytes;
        let mut queue = Queue::default();
        let mut next = 1;
        for name in disk.list()? {
            match FileKind::parse(&name) {
                FileKind::Temp => disk.remove(&name)?,
                FileKind::Spare(number) => {
                    let file = disk.open(&name)?;
                    if queue.ready.len() < log.options.spare_segments && file.length()? == capacity {
                        next = next.max(number + 1);
                        queue.ready.push(Spare { name, file, capacity });
                    } else {
                        disk.remove(&name)?;
                    }
                }
                FileKind::Segment(_) | FileKind::Unknown => {}
            }
        }
        let shared = Arc::new(Shared {
            log,
            disk,
            next_number: AtomicU64::new(next),
            queue: Mutex::new(queue),
            wake: Condvar::new(),
        });
        Ok(Self { shared, thread: None })
    }

    /// Starts the background thread.
    pub(super) fn start_thread(&mut self) -> io::Result<()> {
        let worker = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new()
            .name("log-segments".to_owned())
            .spawn(move || worker.run())?;
        self.thread = Some(thread);
        Ok(())
    }

    fn wake(&self) {
        if self.thread.is_some() {
            self.shared.wake.notify_one();
        } else {
            loop {
                let next = self.shared.next_task(&mut self.shared.lock());
                let Some(retired) = next else { return };
                self.shared.process(retired);
            }
        }
    }

    /// Returns a spare of at least `needed` bytes. If none is ready, zeroes a small one on the calling thread.
    pub(super) fn take(&self, needed: u64) -> io::Result<Spare> {
        let options = &self.shared.log.options;
        if needed <= options.segment_bytes
            && let Some(ready) = self.shared.lock().ready.pop()
        {
            return Ok(ready);
        }
        self.shared.allocate(needed.max(options.first_segment_bytes))
    }

    /// Requests a new spare in the background, unless one is ready.
    pub(super) fn request(&self) {
        self.shared.lock().requested = true;
        self.wake();
    }

    /// Recycles or deletes a purged segment, which must be unreachable for new readers.
    pub(super) fn retire(&self, segment: Segment) {
        self.shared.lock().retired.push(segment);
        self.wake();
    }

    /// Processes the retired segments and stops the thread.
    pub(super) fn close(&mut self) {
        self.shared.lock().closing = true;
        self.shared.wake.notify_one();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the log's segment thread panicked");
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("the lock is never poisoned")
    }

    fn allocate(&self, capacity: u64) -> io::Result<Spare> {
        prepare(self.disk.as_ref(), self.next_number.fetch_add(1, Ordering::Relaxed), capacity)
    }

    fn run(&self) {
        // The writer never waits for this thread: without a spare, it zeroes a small segment itself.
        crate::runtime::lower_priority();
        loop {
            let mut queue = self.lock();
            let retired = loop {
                if let Some(retired) = self.next_task(&mut queue) {
                    break retired;
                }
                if queue.closing {
                    return;
                }
                queue = self.wake.wait(queue).expect("the lock is never poisoned");
            };
            drop(queue);
            self.process(retired);
        }
    }

    /// Returns the segments to recycle, an empty list if a spare must be prepared, or `None` if there is no work.
    fn next_task(&self, queue: &mut Queue) -> Option<Vec<Segment>> {
        if !queue.retired.is_empty() {
            return Some(std::mem::take(&mut queue.retired));
        }
        let requested = std::mem::take(&mut queue.requested) && !queue.closing;
        (requested && queue.ready.is_empty()).then(Vec::new)
    }

    fn process(&self, retired: Vec<Segment>) {
        let outcome = if retired.is_empty() {
            self.prepare()
        } else {
            self.recycle(retired)
        };
        match outcome {
            Ok(()) => {}
            Err(error) if is_exhausted(&error) => {
                tracing::warn!(%error, "cannot prepare the next log segment: out of disk space or file descriptors")
            }
            Err(error) => self.log.fail(error),
        }
    }

    fn prepare(&self) -> io::Result<()> {
        let mut spare = self.allocate(self.log.options.segment_bytes)?;
        let name = segment::spare_name(self.next_number.fetch_add(1, Ordering::Relaxed));
        self.disk.rename(&spare.name, &name)?;
        self.disk.flush_dir()?;
        spare.name = name;
        self.lock().ready.push(spare);
        Ok(())
    }

    /// The renames must be durable before a file gets a new header: a header that does not match its file name counts as damage.
    fn recycle(&self, retired: Vec<Segment>) -> io::Result<()> {
        let free_slots = self.log.options.spare_segments.saturating_sub(self.lock().ready.len());
        let mut kept = Vec::new();
        for purged in retired {
            let old = segment::name(purged.sequence);
            let Segment { capacity, file, .. } = purged;
            // A file that a reader still has open must not be overwritten. Deleting it keeps the data readable.
            if kept.len() < free_slots && capacity == self.log.options.segment_bytes && Arc::strong_count(&file) == 1 {
                let name = segment::spare_name(self.next_number.fetch_add(1, Ordering::Relaxed));
                self.disk.rename(&old, &name)?;
                kept.push(Spare { name, file, capacity });
            } else {
                self.disk.remove(&old)?;
            }
        }
        self.disk.flush_dir()?;
        self.lock().ready.append(&mut kept);
        Ok(())
    }
}
