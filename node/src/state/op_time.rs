//! When an operation happens: by the shard's clock, and, where its client says so, by the client's. In: the timestamp of what is there. Out:
//! whether the operation comes too late, and which timestamp it leaves. The last writer wins, whatever the order in which writes arrive.
//!
//! Of a record that never met a client's timestamp nothing is kept: the moment of its last write stands in for it. Absent: what is left of a
//! record that is gone (`tombstone`).

use super::refusal::Refusal;

/// How far a client's clock may be ahead of the shard's, milliseconds.
const MAX_CLOCK_SKEW_MS: u64 = 5_000;

/// A moment, Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OpTime {
    /// By the shard's clock.
    pub(super) now_ms: u64,
    /// What the client says.
    pub(super) client_ms: Option<u64>,
}

impl OpTime {
    /// Of an operation without a timestamp.
    pub(super) fn at(now_ms: u64) -> Self {
        OpTime { now_ms, client_ms: None }
    }

    /// Of one with a timestamp. Every member judges it by the same clock: the stamp of the entry.
    pub(super) fn with_timestamp(now_ms: u64, client_ms: u64) -> Result<Self, Refusal> {
        if client_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS) {
            return Err(Refusal::TimestampInFuture { now_ms });
        }
        let client_ms = Some(client_ms);
        Ok(OpTime { now_ms, client_ms })
    }

    /// Whether the operation may follow what was written at `last_ms`. Of equal ones the order of the log decides.
    pub(super) fn check(self, last_ms: Option<u64>) -> Result<(), Refusal> {
        match (self.client_ms, last_ms) {
            (Some(client_ms), Some(stored_ms)) if client_ms < stored_ms => Err(Refusal::StaleTimestamp { stored_ms }),
            _ => Ok(()),
        }
    }

    /// The timestamp that it leaves where there is this one: what the client says, or else one that is later, if a client may
    /// say it now: however many writes come in a millisecond, they do not lead away from the clock. None = neither ever had one.
    pub(super) fn next_timestamp(self, stored_ms: Option<u64>) -> Option<u64> {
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
        assert_eq!(steps, Some(15_000), "never further than a client may say");
        assert_eq!(untimed.next_timestamp(Some(20_000)), Some(20_000), "never back");
    }
}
