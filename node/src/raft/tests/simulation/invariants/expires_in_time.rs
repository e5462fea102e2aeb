//! A record with an expiry is found until its time has come, and is absent soon after, whatever one clock says: the shard's time neither jumps
//! nor stands still.
//!
//! The bounds are wide because time may stand still with the processes (ADR 0016): a leader that was started a moment ago, and hears one right
//! and one wrong clock, goes on from the last stamp in its log, and catches up when it hears the third. Each acknowledged write left a stamp in
//! the logs of a quorum, so time can have stood still only while none was acknowledged, and no longer than that: [`ClockStalls`]. A record that
//! was there meanwhile lives longer by as much; one that was put while time lagged may end early by as much when it catches up. Of two members
//! whose clocks disagree neither is believed, so there it may take until the clock is right again; what is left to see is a jump by a day.

use std::collections::{BTreeMap, HashMap};

use super::{
    super::history::{History, OpResult, Operation, Request},
    Replay,
};
use crate::state::{self, Command, Delete, DeleteResult, OpResponse, Put, Ttl};

/// How much may be missing when a record is gone …
const MAX_EARLY_MS: u64 = 8_000;
/// … and how much over when it is still there, milliseconds: for as long one member may be down. When the group was for longer, that counts.
const MAX_LATE_MS: u64 = 5_000;
/// Both, of two members: longer than anything goes wrong.
const TWO_MEMBER_TOLERANCE_MS: u64 = 15_000;

/// What was last done to a key at an entry: the value put and how long it was to live, or none for a deletion.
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
        let (Request::Read { key } | Request::LocalRead { key }, Some((completed, OpResult::Found(result)))) =
            (&operation.request, &operation.completed)
        else {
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
        // It was put before this answer, whether or not its client was told.
        if result.record.is_none() && completed + early.max(stalls.within(0, *completed)) < put.invoked + ttl_ms {
            return Err(format!(
                "expires in time: {key} was put in millisecond {} for {ttl_ms} ms, and was gone in millisecond {completed}",
                put.invoked
            ));
        }
        // Time that was ahead passes slower by a tenth until it is right.
        if let (Some(_), Some((written, _))) = (&result.record, &put.completed)
            && operation.invoked > written + ttl_ms + ttl_ms / 9 + late.max(stalls.within(*written, operation.invoked))
        {
            return Err(format!(
                "expires in time: {key} was put before millisecond {written} for {ttl_ms} ms, and was there in millisecond {}",
                operation.invoked
            ));
        }
    }
    Ok(())
}

/// When time may have stood still: between two acknowledged writes that are further apart than any new leader takes at least. One that loses
/// time was elected after the last stamp; one that leadership was handed to has heard it.
struct ClockStalls(Vec<(u64, u64)>);

impl ClockStalls {
    /// The shortest election: a third of the timeout of `settings_of`.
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

    /// How long it may have stood still between two moments.
    fn within(&self, from: u64, to: u64) -> u64 {
        let parts = self.0.iter().map(|(last, next)| (*next).min(to).saturating_sub((*last).max(from)));
        parts.sum()
    }
}

#[test]
fn clock_stalls_only_between_acknowledged_writes() {
    let stalls = ClockStalls::between(vec![9_681, 663, 700, 756, 9_700]);
    assert_eq!(stalls.within(663, 9_717), 9_681 - 756 + 17, "the last one is open");
    assert_eq!(stalls.within(663, 756), 0);
    assert_eq!(stalls.within(1_000, 3_000), 2_000, "what is inside only");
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

/// Who asked for what; values are unique.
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
