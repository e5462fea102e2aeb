//! A record is present until its expiry and absent soon after, even with one wrong clock: the shard's time neither jumps nor stalls.
//!
//! The bounds are wide because time may stall while processes are down (ADR 16). A newly started leader that sees one correct and one
//! wrong clock continues from the last timestamp in its log, and catches up when it sees the third. Each acknowledged write leaves a
//! timestamp in the logs of a quorum, so time can stall only between acknowledged writes: see [`ClockStalls`]. A record that exists during
//! a stall lives that much longer. One that is written while time lags may expire that much earlier when time catches up. In a group of two
//! with disagreeing clocks, neither is trusted, so the error may last until the clock is corrected, and only a jump by a day is detectable.

use std::collections::{BTreeMap, HashMap};

use super::{
    super::history::{History, OpResult, Operation, Request},
    Replay,
};
use crate::state::{self, Command, Delete, DeleteResult, OpResponse, Put, Ttl};

/// Maximum time by which a record may expire early.
const MAX_EARLY_MS: u64 = 8_000;
/// Maximum time by which a record may expire late, which covers the downtime of one member. Longer stalls replace either bound.
const MAX_LATE_MS: u64 = 5_000;
/// Both bounds for a group of two: longer than any fault lasts.
const TWO_MEMBER_TOLERANCE_MS: u64 = 15_000;

/// A change to a key: the entry's index, with the value and TTL of a put or `None` for a delete.
type Change<'r> = (u64, Option<(&'r [u8], Ttl)>);

pub(super) fn check(replay: &Replay, history: &History, members: usize) -> Result<(), String> {
    let (early, late) = if members > 2 {
        (MAX_EARLY_MS, MAX_LATE_MS)
    } else {
        (TWO_MEMBER_TOLERANCE_MS, TWO_MEMBER_TOLERANCE_MS)
    };
    let stalls = ClockStalls::from_history(history);
    let changes = changes(replay);
    let puts = puts(history);
    for operation in history.iter() {
        let (Request::Read { key } | Request::LocalRead { key }) = &operation.request else {
            continue;
        };
        let Some((completed, OpResult::Found(result))) = &operation.completed else {
            continue;
        };
        let last = changes.get(key.as_str()).and_then(|changes| {
            let end = changes.partition_point(|(index, _)| *index <= result.applied);
            changes[..end].last()
        });
        let Some((_, Some((value, Ttl::For(ttl_ms))))) = last else {
            continue;
        };
        let Some(put) = puts.get(value) else { continue };
        // The put took effect before this read completed, whether or not it was acknowledged.
        if result.record.is_none() && completed + early.max(stalls.within(0, *completed)) < put.invoked + ttl_ms {
            return Err(format!(
                "expires in time: {key} was put at {} ms with a TTL of {ttl_ms} ms, and was absent at {completed} ms",
                put.invoked
            ));
        }
        // A shard time that is ahead runs 10% slower until it is correct.
        if let (Some(_), Some((written, _))) = (&result.record, &put.completed)
            && operation.invoked > written + ttl_ms + ttl_ms / 9 + late.max(stalls.within(*written, operation.invoked))
        {
            return Err(format!(
                "expires in time: {key} was put before {written} ms with a TTL of {ttl_ms} ms, and was still present at {} ms",
                operation.invoked
            ));
        }
    }
    Ok(())
}

/// Intervals in which the shard's time may have stalled: gaps between acknowledged writes that are long enough for an election. Only a
/// leader elected after the last timestamp can lose time; the target of a leadership transfer has received that timestamp.
struct ClockStalls(Vec<(u64, u64)>);

impl ClockStalls {
    /// The shortest election: a third of the timeout in `group_settings`.
    const MIN_GAP_MS: u64 = 300;

    fn from_history(history: &History) -> Self {
        let acknowledged = history.iter().filter_map(|operation| match &operation.completed {
            Some((tick, OpResult::Written(_))) => Some(*tick),
            _ => None,
        });
        Self::between(acknowledged.collect())
    }

    fn between(mut acknowledged: Vec<u64>) -> Self {
        acknowledged.sort_unstable();
        let next = acknowledged.iter().skip(1).copied().chain([u64::MAX]);
        let pairs = acknowledged.iter().copied().zip(next);
        ClockStalls(pairs.filter(|(last, next)| next - last >= Self::MIN_GAP_MS).collect())
    }

    /// Returns the total stall time between `from` and `to`.
    fn within(&self, from: u64, to: u64) -> u64 {
        let parts = self.0.iter().map(|(last, next)| (*next).min(to).saturating_sub((*last).max(from)));
        parts.sum()
    }
}

#[test]
fn clock_stalls_only_between_acknowledged_writes() {
    let stalls = ClockStalls::between(vec![9_681, 663, 700, 756, 9_700]);
    assert_eq!(stalls.within(663, 9_717), 9_681 - 756 + 17, "the last stall is open-ended");
    assert_eq!(stalls.within(663, 756), 0);
    assert_eq!(stalls.within(1_000, 3_000), 2_000, "only the overlap counts");
    let busy = ClockStalls::between((0..100).map(|n| n * 299).collect());
    assert_eq!(busy.within(0, 29_000), 0);
}

fn changes(replay: &Replay) -> BTreeMap<&str, Vec<Change<'_>>> {
    let mut changes: BTreeMap<&str, Vec<Change<'_>>> = BTreeMap::new();
    for step in &replay.steps {
        match (
            step.command.as_ref().and_then(Command::single_operation),
            step.response.single_result(),
        ) {
            (Some(state::Operation::Put(Put { key, value, ttl, .. })), Some(OpResponse::Put(_))) => {
                changes.entry(key).or_default().push((step.index, Some((value, *ttl))));
            }
            (Some(state::Operation::Delete(Delete { key, .. })), Some(OpResponse::Delete(DeleteResult { revision: Some(_) }))) => {
                changes.entry(key).or_default().push((step.index, None));
            }
            _ => {}
        }
    }
    changes
}

/// Maps each value to the put that wrote it. Values are unique.
fn puts(history: &History) -> HashMap<&[u8], &Operation> {
    history
        .iter()
        .filter_map(|operation| match &operation.request {
            Request::Write(command) => {
                let Some(state::Operation::Put(put)) = command.single_operation() else {
                    return None;
                };
                Some((put.value.as_ref(), operation))
            }
            _ => None,
        })
        .collect()
}
