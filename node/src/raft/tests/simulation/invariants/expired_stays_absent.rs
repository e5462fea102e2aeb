//! A record that a linearizable read saw as expired never comes back, whatever crashes; and no read finds a record past its expiry.
//!
//! Between two crashes the time of linearizable reads does not go back either, whichever member leads. A crash may take it back to the last
//! stamp in the log, which is why a read has the log record an expiry before it reports one.

use super::super::history::{History, OpResult, ReadResult, Request};

struct Read<'h> {
    key: &'h str,
    invoked: u64,
    completed: u64,
    now_ms: u64,
    result: &'h ReadResult,
}

impl Read<'_> {
    /// Whether this read found a record that was stored already when an earlier read found none.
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
                "expired stays absent: {} was absent in millisecond {}, and back in millisecond {}",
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
                "expired stays absent: a read asked in millisecond {} is as of {}, one answered in millisecond {} was as of {}",
                later.invoked, later.now_ms, earlier.completed, earlier.now_ms
            ));
        }
    }
    Ok(())
}
