//! A record that a linearizable read saw as expired never reappears, even across crashes, and no read returns a record past its expiry.
//!
//! Between crashes, the time of linearizable reads is also monotonic, whichever member leads. A crash may reset it to the last timestamp in
//! the log, which is why a read records an expiry in the log before it reports it.

use super::super::history::{History, OpResult, ReadResult, Request};

struct Read<'h> {
    key: &'h str,
    invoked: u64,
    completed: u64,
    now_ms: u64,
    result: &'h ReadResult,
}

impl Read<'_> {
    /// Whether this read found a record that was already stored when an earlier read found none.
    fn revives(&self, earlier: &Read<'_>) -> bool {
        let is_later = self.key == earlier.key && earlier.completed < self.invoked;
        let found = self.result.record.as_ref();
        is_later && earlier.result.record.is_none() && found.is_some_and(|(_, revision, _)| *revision <= earlier.result.revision)
    }
}

pub(super) fn check(history: &History, crashes: &[u64]) -> Result<(), String> {
    let mut reads = Vec::new();
    for operation in history.iter() {
        let Some((completed, OpResult::Found(result))) = &operation.completed else {
            continue;
        };
        if let Some((value, _, Some(expires))) = &result.record
            && *expires <= result.now_ms
        {
            return Err(format!(
                "expired stays absent: a read as of {} found {value}, which expired at {expires}",
                result.now_ms
            ));
        }
        if let Request::Read { key } = &operation.request {
            reads.push(Read {
                key,
                result,
                invoked: operation.invoked,
                completed: *completed,
                now_ms: result.now_ms,
            });
        }
    }
    for earlier in &reads {
        if let Some(later) = reads.iter().find(|later| later.revives(earlier)) {
            return Err(format!(
                "expired stays absent: {} was absent at {} ms and reappeared at {} ms",
                earlier.key, earlier.completed, later.completed
            ));
        }
        let crash = crashes.iter().filter(|crash| **crash >= earlier.invoked).min();
        let until = crash.copied().unwrap_or(u64::MAX);
        let regression = reads
            .iter()
            .find(|later| earlier.completed < later.invoked && later.completed < until && later.now_ms < earlier.now_ms);
        if let Some(later) = regression {
            return Err(format!(
                "expired stays absent: a read invoked at {} ms has time {}, but one completed at {} ms had time {}",
                later.invoked, later.now_ms, earlier.completed, earlier.now_ms
            ));
        }
    }
    Ok(())
}
