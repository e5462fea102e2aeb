//! Rewrites finished files, on a thread of its own: the apply thread only decides what goes. In: chores of the [`ledger`](super::ledger). Out: files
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
    contents::{Contents, Moment, Part},
    feeds::Shared,
    frame::{self, Head},
    ledger::{Chore, Rewrite},
    segment::{Segment, Step},
};
use crate::state::TenantId;

/// What is written at once.
const PIECE: usize = 256 << 10;
/// What is flushed at once: the log is on the same disk, and waits behind a large flush.
const FLUSHED: u64 = 4 << 20;

/// The thread; it has ended when this is dropped.
pub(super) struct Tidier {
    wake: Option<mpsc::SyncSender<()>>,
    ends: Arc<AtomicBool>,
    retention_ms: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

struct Work {
    shared: Arc<Shared>,
    directory: PathBuf,
    full: u64,
    most: u64,
    retention_ms: Arc<AtomicU64>,
    ends: Arc<AtomicBool>,
}

impl Tidier {
    /// `full` is the size of a file, `most` the bound of all.
    pub(super) fn start(shared: Arc<Shared>, directory: PathBuf, full: u64, most: u64) -> io::Result<Tidier> {
        let (wake, woken) = mpsc::sync_channel(1);
        let (ends, retention_ms) = (Arc::<AtomicBool>::default(), Arc::new(AtomicU64::new(u64::MAX)));
        let work = Work {
            shared,
            directory,
            full,
            most,
            retention_ms: Arc::clone(&retention_ms),
            ends: Arc::clone(&ends),
        };
        let run = move || {
            while woken.recv().is_ok() {
                while !work.is_over() && work.one() {}
            }
        };
        let thread = std::thread::Builder::new().name("history".to_owned()).spawn(run)?;
        Ok(Tidier {
            wake: Some(wake),
            ends,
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

impl Drop for Tidier {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        self.wake = None;
        if let Some(thread) = self.thread.take() {
            // A panic has been told.
            let _ = thread.join();
        }
    }
}

impl Work {
    fn is_over(&self) -> bool {
        self.ends.load(Ordering::Relaxed)
    }

    /// Does what is next; false when there is nothing to do.
    fn one(&self) -> bool {
        let files = &self.shared.files;
        let retention_ms = self.retention_ms.load(Ordering::Relaxed);
        let chore = files.ledger().chore(self.full, self.most, retention_ms);
        match chore {
            None => return false,
            Some(Chore::Describe(segment, contents)) => match segment.describe(&contents) {
                Ok(()) => files.ledger().described(&segment),
                Err(error) => drop(files.damaged(&segment, Some(&error))),
            },
            Some(Chore::Rewrite(rewrite)) => {
                if let (Err(error), Some(last)) = (self.rewrite(&rewrite), rewrite.old.last())
                    && !self.is_over()
                {
                    files.damaged(last, Some(&error));
                }
            }
        }
        true
    }

    fn rewrite(&self, rewrite: &Rewrite) -> io::Result<()> {
        let Some(first) = rewrite.old.first() else { return Ok(()) };
        let new = Segment::create_aside(&self.directory, first.first.moment())?;
        let mut copy = Copy::new(&new);
        if rewrite.live > 0 {
            for old in &rewrite.old {
                copy.take(old, rewrite, &self.ends)?;
            }
        }
        copy.finish(rewrite)?;
        let new = Arc::new(new);
        {
            let mut ledger = self.shared.files.ledger();
            let Some(at) = ledger.place_of(rewrite) else { return Ok(()) };
            // With the lock, so that no one removes the old file by the name that is the new one's now.
            new.take_name()?;
            ledger.replace(at, rewrite, new);
        }
        // The others go when the new one is certainly there.
        flush_names(&self.directory)?;
        rewrite.old.iter().skip(1).for_each(|old| old.remove());
        Ok(())
    }
}

/// Makes the names of files durable.
pub(super) fn flush_names(directory: &Path) -> io::Result<()> {
    std::fs::File::open(directory)?.sync_all()
}

/// A file that gets what stays of others.
struct Copy<'n> {
    new: &'n Segment,
    piece: Vec<u8>,
    end: u64,
    flushed: u64,
    /// Up to where its marks go.
    reached: u64,
    parts: std::collections::HashMap<TenantId, Part>,
}

impl<'n> Copy<'n> {
    fn new(new: &'n Segment) -> Self {
        Copy {
            new,
            piece: Vec::with_capacity(PIECE),
            end: new.end(),
            flushed: new.end(),
            reached: new.first.revision,
            parts: std::collections::HashMap::new(),
        }
    }

    /// Batches of which nothing stays share a mark with the next one.
    fn take(&mut self, old: &Segment, rewrite: &Rewrite, ends: &AtomicBool) -> io::Result<()> {
        let mut walk = old.walk(old.first);
        let mut has_kept = false;
        loop {
            match walk.step()? {
                Step::End => return Ok(()),
                Step::Change(head) if rewrite.keeps(&head) => {
                    let body = walk.body(&head)?;
                    frame::copy(&head, &body, &mut self.piece);
                    self.count(&head);
                    has_kept = true;
                }
                Step::Change(head) => walk.pass(&head)?,
                Step::Mark(point) => {
                    if std::mem::take(&mut has_kept) {
                        self.mark(point.moment());
                    }
                    if ends.load(Ordering::Relaxed) {
                        return Err(io::ErrorKind::Interrupted.into());
                    }
                }
            }
            if self.piece.len() >= PIECE {
                self.write()?;
            }
        }
    }

    fn count(&mut self, head: &Head) {
        let part = self.parts.entry(head.tenant).or_insert(Part {
            first: self.new.first.revision,
            bytes: 0,
            last: Moment::default(),
        });
        part.bytes += frame::HEAD as u64 + head.body();
        part.last = head.moment();
    }

    fn mark(&mut self, end: Moment) {
        frame::mark(self.reached, end, &mut self.piece);
        self.reached = end.revision;
    }

    fn write(&mut self) -> io::Result<()> {
        self.new.write(&self.piece, self.end)?;
        self.end += self.piece.len() as u64;
        self.piece.clear();
        if self.end - self.flushed >= FLUSHED {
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
        self.new.show(self.end);
        self.new.describe(&Contents {
            through: rewrite.through,
            parts: self.parts.into_iter().collect(),
            gaps: rewrite.gaps.iter().map(|(tenant, gap)| (*tenant, *gap)).collect(),
        })
    }
}

impl Rewrite {
    fn keeps(&self, head: &Head) -> bool {
        let has_gone = self.gaps.get(&head.tenant).is_some_and(|gap| head.revision <= gap.revision);
        !has_gone && !self.deleted.contains(&head.tenant)
    }
}
