//! Records the difference between the shard's time and the agent's clock. The shard follows a step of its clocks only slowly, and its
//! recovery points are misdated until it has caught up.

use super::{session::Session, ticks::Tick};
use crate::{
    clock,
    error::Result,
    repository::{Note, names::Object},
};

/// `at_ms` is the shard's time in the response to a request that started at `requested`.
pub(super) async fn record(session: &Session, at_ms: u64, requested: Tick) -> Result<()> {
    let (now_ms, tolerance_ms) = (clock::now_ms(), session.context.options.interval.as_millis());
    let sent_ms = now_ms.saturating_sub(u64::try_from(requested.elapsed().as_millis()).unwrap_or(u64::MAX));
    let recorded_ms = session.progress().clock_offset_ms;
    // Of the offsets that the duration of the request allows, take the one closest to the recorded one.
    let [lowest, highest] = [sent_ms, now_ms].map(|clock_ms| clock_ms.cast_signed() - at_ms.cast_signed());
    let offset_ms = match recorded_ms.clamp(lowest, highest) {
        measured if u128::from(measured.unsigned_abs()) <= tolerance_ms / 2 => 0,
        measured if u128::from(measured.abs_diff(recorded_ms)) > tolerance_ms => measured,
        _ => recorded_ms,
    };
    if offset_ms != recorded_ms {
        let note = Object::Note(Note::Clock { at_ms, offset_ms });
        session.repository.mark(&session.timeline.name(&note)).await?;
        session.progress().clock_offset_ms = offset_ms;
        if offset_ms != 0 {
            let (shard, offset) = (session.timeline.shard, clock::describe_offset(offset_ms));
            tracing::warn!("the time of shard {shard}, which dates its recovery points, is {offset}; check the clocks");
        }
    }
    Ok(())
}
