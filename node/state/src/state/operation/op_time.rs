//! The time of an operation, by the shard's clock and optionally by the client's. Client timestamps make the last writer win, regardless of
//! the order in which writes arrive.
//!
//! A record that never had a client timestamp stores none, and the time of its last write is used instead. `tombstone` covers removed
//! records.

use crate::state::entries::refusal::Refusal;

/// Maximum lead of a client's clock over the shard's.
const MAX_CLOCK_SKEW_MS: u64 = 5_000;

/// The time of an operation, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpTime {
    /// The shard's clock.
    pub(crate) now_ms: u64,
    /// The client's timestamp, if it sent one.
    pub(crate) client_ms: Option<u64>,
}

impl OpTime {
    /// Returns the time of an operation without a client timestamp.
    pub(crate) fn at(now_ms: u64) -> Self {
        OpTime { now_ms, client_ms: None }
    }

    /// Refuses a client timestamp too far in the future. Every member checks it against the same clock, the entry's time.
    pub(crate) fn with_timestamp(now_ms: u64, client_ms: u64) -> Result<Self, Refusal> {
        if client_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS) {
            return Err(Refusal::TimestampInFuture { now_ms });
        }
        let client_ms = Some(client_ms);
        Ok(OpTime { now_ms, client_ms })
    }

    /// Refuses an operation that is older than the write at `last_ms`. Log order breaks ties.
    pub(crate) fn check(self, last_ms: Option<u64>) -> Result<(), Refusal> {
        match (self.client_ms, last_ms) {
            (Some(client_ms), Some(stored_ms)) if client_ms < stored_ms => Err(Refusal::StaleTimestamp { stored_ms }),
            _ => Ok(()),
        }
    }

    /// Returns the timestamp to store in place of `stored_ms`: the client's, or else one later than the stored one. The increment stops at
    /// the maximum skew, so that many writes per millisecond cannot drift away from the clock. Returns `None` if neither has a timestamp.
    pub(crate) fn next_timestamp(self, stored_ms: Option<u64>) -> Option<u64> {
        let later = |stored_ms: u64| {
            let next_ms = stored_ms.saturating_add(1).min(self.now_ms.saturating_add(MAX_CLOCK_SKEW_MS));
            next_ms.max(stored_ms).max(self.now_ms)
        };
        self.client_ms.or_else(|| stored_ms.map(later))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_writer_wins() {
        let timed = |client_ms| OpTime::with_timestamp(10_000, client_ms);
        assert_eq!(timed(15_000).unwrap().next_timestamp(Some(9)), Some(15_000));
        assert_eq!(timed(15_001), Err(Refusal::TimestampInFuture { now_ms: 10_000 }));
        let late = timed(7).unwrap();
        assert_eq!(late.check(Some(8)), Err(Refusal::StaleTimestamp { stored_ms: 8 }));
        assert_eq!((late.check(Some(7)), late.check(None)), (Ok(()), Ok(())));
        let untimed = OpTime::at(10_000);
        assert_eq!(untimed.check(Some(15_000)), Ok(()));
        assert_eq!(untimed.next_timestamp(None), None);
        assert_eq!(
            (untimed.next_timestamp(Some(9)), untimed.next_timestamp(Some(12_000))),
            (Some(10_000), Some(12_001))
        );
        let steps = (0..10_000).try_fold(9_999, |stored_ms, _| untimed.next_timestamp(Some(stored_ms)));
        assert_eq!(steps, Some(15_000), "capped at the maximum clock skew");
        assert_eq!(untimed.next_timestamp(Some(20_000)), Some(20_000), "never decreases");
    }
}
