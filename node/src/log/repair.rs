//! Making a recovered log ready for the next group. In: what `recovery` found. Out: the same log, durable as read. Nothing else in opening
//! writes to segments that are there.

use std::io;

use super::disk::{Disk, File};
use super::recovery::RecoveredLog;
use super::segment::{self, DATA_OFFSET};

/// Zeros are written a page at a time. The kernel keeps what one call writes as one large folio, and each small group written into it later
/// would cost a walk over all of the folio's blocks, in the write and again in the flush.
const CHUNK_BYTES: usize = 4 << 10;
/// Zeroing flushes this often, so that the device's queue stays short for the log beside it.
const FLUSH_INTERVAL_BYTES: u64 = 4 << 20;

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

/// Clears a torn group's remains, makes everything that was read durable, and raises the mark to it.
///
/// What was read may so far be in the page cache only (a process that was killed, not a machine that lost power). Raft will rely on
/// all of it, so it must be on disk, and below the mark, before the first answer.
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
    debug_assert!(log.end >= DATA_OFFSET, "records never stand in the header");
    Ok(())
}
