//! A record that a linearizable read saw as expired never comes back, whatever crashes; and no read finds a record past its expiry.
//!
//! Between two crashes the time of linearizable reads does not go back either, whichever member leads. A crash may take it back to the last
//! stamp in the log, which is why a read has the log record an expiry before it reports one.

use super::super::history::{Answer, Asked, History, Seen};

struct Read<'h> {
    key: &'h str,
    invoked: u64,
    answered: u64,
    now_ms: u64,
    seen: &'h Seen,
}

impl Read<'_> {
    /// Whether this read found a record that was stored already when an earlier read found none.
    fn revives(&self, earlier: &Read<'_>) -> bool {
        let is_later = self.key == earlier.key && earlier.answered < self.invoked;
        let found = self.seen.record.as_ref();
        is_later && earlier.seen.record.is_none() && found.is_some_and(|(_, revision, _)| *revision <= earlier.seen.revision)
    }
}

pub(super) fn check(history: &History, crashes: &[u64]) -> Result<(), String> {
    let mut reads = Vec::new();
    for operation in history.iter() {
        let Some((answered, Answer::Found(seen))) = &operation.answered else {
            continue;
        };
        if let Some((value, _, Some(expires))) = &seen.record
            && *expires <= seen.now_ms
        {
            return Err(format!(
                "expired stays absent: a read as of {} found {value}, which expired at {expires}",
                seen.now_ms
            ));
        }
        if let Asked::Read { key } = &operation.asked {
            reads.push(Read {
                key,
                seen,
                invoked: operation.invoked,
                answered: *answered,
                now_ms: seen.now_ms,
            });
        }
    }
    for earlier in &reads {
        if let Some(later) = reads.iter().find(|later| later.revives(earlier)) {
            return Err(format!(
                "expired stays absent: {} was absent in millisecond {}, and back in millisecond {}",
                earlier.key, earlier.answered, later.answered
            ));
        }
        let crash = crashes.iter().filter(|crash| **crash >= earlier.invoked).min();
        let until = crash.copied().unwrap_or(u64::MAX);
        let back = reads
            .iter()
            .find(|later| earlier.answered < later.invoked && later.answered < until && later.now_ms < earlier.now_ms);
        if let Some(later) = back {
            return Err(format!(
                "expired stays absent: a read asked in millisecond {} is as of {}, one answered in millisecond {} was as of {}",
                later.invoked, later.now_ms, earlier.answered, earlier.now_ms
            ));
        }
    }
    Ok(())
}
