//! Prepares a recovered log for writing. This is the only step of opening that modifies existing segments.

use std::io;

use super::disk::{Disk, File};
use super::recovery::RecoveredLog;
use super::segment::{self, DATA_OFFSET};

/// Zeros are written one page at a time. The kernel caches a larger write as one large folio, and every small group written into it later
/// would walk all of the folio's blocks, once in the write and again in the flush.
const CHUNK_BYTES: usize = 4 << 10;
/// Zeroing flushes at this interval, to keep the device queue short for concurrent log writes.
const FLUSH_INTERVAL_BYTES: u64 = 512 << 10;

/// Overwrites `from..until` with zeros and flushes them.
pub(super) fn zero(file: &dyn File, from: u64, until: u64) -> io::Result<()> {
    let zeros = vec![0; usize::try_from(until.saturating_sub(from)).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES)];
    let mut offset = from;
    let mut flushed = from;
    while offset < until {
        let length = zeros.len().min(usize::try_from(until - offset).unwrap_or(CHUNK_BYTES));
        file.write_at(zeros.get(..length).unwrap_or_default(), offset)?;
        offset += length as u64;
        if offset - flushed >= FLUSH_INTERVAL_BYTES {
            file.flush()?;
            flushed = offset;
        }
    }
    file.flush()
}

/// Removes stale segments, zeroes a torn group, flushes the log and advances the mark to its end.
///
/// After a process crash, the recovered data may exist only in the page cache. Raft relies on all of it, so it must be durable and covered
/// by the mark before the member responds to any request.
pub(super) fn repair(disk: &dyn Disk, log: &mut RecoveredLog) -> io::Result<()> {
    for sequence in log.stale.drain(..) {
        disk.remove(&segment::name(sequence))?;
    }
    let file = &log.active.file;
    let length = file.length()?;
    if length < log.active.capacity {
        zero(file.as_ref(), length, log.active.capacity)?;
    }
    if log.torn_end > log.end {
        zero(file.as_ref(), log.end, log.torn_end.min(log.active.capacity))?;
    }
    file.flush()?;
    disk.flush_dir()?;
    if log.mark.group < log.replay.group {
        let mark = log.replay.meta.mark(log.replay.group);
        log.slot = log.slot.other();
        file.write_at(&mark.encode(&log.salt), log.slot.offset())?;
        file.flush()?;
    }
    debug_assert!(log.end >= DATA_OFFSET, "records never overlap the header");
    Ok(())
}
