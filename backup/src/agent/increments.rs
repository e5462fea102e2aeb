//! Stores the increments of a whole shard, without a gap. One that has no changes is stored only when a recovery point is needed.

use std::{sync::Arc, time::Duration};

use kvfleet_api::backup::{Begin, IncrementRequest, OmissionReason, Position};

use super::{
    limits::{IncrementSize, Slots},
    session::Session,
    switchover, tenants,
    ticks::Tick,
};
use crate::{
    clock,
    error::Result,
    members::CopyStream,
    repository::{Note, names::Object},
};

/// An idle shard gets a recovery point at about this interval.
const IDLE_POINT_INTERVAL: Duration = Duration::from_secs(60);
/// If a member lacks the history of more tenants, one increment from another member is cheaper than theirs.
const MAX_WITHOUT_HISTORY: usize = 8;

/// The last stored increment, if it is a recovery point.
#[derive(Clone, Copy)]
struct StoredPoint {
    view: Position,
    index: u64,
    requested: Tick,
}

/// Returns after the last increment, when the agent stops.
pub(super) async fn run(session: Arc<Session>) {
    let context = &session.context;
    let mut last = None;
    let mut size = IncrementSize::default();
    loop {
        let requested = Tick::now();
        let is_last = context.is_stopping();
        let result = copy(&session, &mut last, &mut size).await;
        {
            let mut progress = session.progress();
            let task = format_args!("the backup of shard {}", session.timeline.shard);
            progress.increment_problem.record(task, &result);
            progress.is_healthy = result.is_ok();
        }
        let period = match result {
            Ok(begin) if !begin.is_point() && begin.to > begin.from => continue,
            Ok(_) => context.interval(),
            Err(_) => context.retry_delay(),
        };
        if is_last {
            return;
        }
        let _ = tokio::time::timeout(period.saturating_sub(requested.elapsed()), context.stopping()).await;
    }
}

/// If the increment is large and no slot is free, waits for one and requests the increment again.
async fn copy(session: &Session, last: &mut Option<StoredPoint>, size: &mut IncrementSize) -> Result<Begin> {
    let slots = &session.context.limits.large_increments;
    let mut slot = None;
    loop {
        if let Some(begin) = try_copy(session, last, size, slot.is_none().then_some(slots)).await? {
            return Ok(begin);
        }
        slot = slots.acquire().await;
    }
}

/// Returns `None` if the increment needs one of `slots`, and none is free.
async fn try_copy(
    session: &Session,
    last: &mut Option<StoredPoint>,
    size: &mut IncrementSize,
    slots: Option<&Slots>,
) -> Result<Option<Begin>> {
    let requested = Tick::now();
    let mut stream = request(session, size.max_bytes()).await?;
    let begin = stream.begin().clone();
    record_clock_offset(session, begin.read_at_ms, requested).await?;
    switchover::record_shards(session, begin.read_at_ms).await?;
    tenants::reconcile(session, &begin).await?;
    let is_recent = |last: StoredPoint| last.requested.elapsed() + session.context.interval() / 2 < IDLE_POINT_INTERVAL;
    if last.is_some_and(|last| (last.view, last.index) == (begin.view, begin.index) && is_recent(last)) && !switchover::is_prepared(session)
    {
        session.verify_history(&begin).await?;
        // One lock covers both, so that a full copy which completes in between is not taken to have a point.
        let is_confirmed = {
            let mut progress = session.progress();
            let is_needed = progress.awaits_point();
            if !is_needed {
                progress.confirm(&begin, requested);
            }
            !is_needed
        };
        if is_confirmed {
            // Reading to the end keeps the connection open.
            while stream.next().await?.is_some() {}
            return Ok(Some(begin));
        }
    }
    // After a failure nothing is confirmed until the repository works again.
    *last = None;
    let stored = session.try_store(&mut stream, None, slots).await;
    if stream.is_broken() {
        size.record_broken();
    }
    if !stored? {
        return Ok(None);
    }
    size.record_stored(begin.is_point(), requested.elapsed());
    session.progress().record_increment(&begin, requested);
    session.record_point(&begin);
    let view = begin.view;
    let index = begin.index;
    *last = begin.is_point().then_some(StoredPoint { view, index, requested });
    Ok(Some(begin))
}

async fn request(session: &Session, max_bytes: Option<u64>) -> Result<CopyStream> {
    let request = IncrementRequest {
        from: session.progress().position,
        max_bytes,
        ..IncrementRequest::default()
    };
    let mut best = session.request(&session.shard, &request).await?;
    let first = best.member();
    for member in session.shard.members() {
        let missing = count_without_history(session, best.begin());
        if missing > MAX_WITHOUT_HISTORY
            && member.responded
            && member.address != first
            && let Ok(other) = session.request(&session.shard.only(member.address), &request).await
            && count_without_history(session, other.begin()) < missing
        {
            session.shard.avoid(best.member());
            best = other;
        }
    }
    Ok(best)
}

fn count_without_history(session: &Session, begin: &Begin) -> usize {
    let progress = session.progress();
    let omitted = begin.omitted.iter().filter(|omitted| omitted.reason == OmissionReason::History);
    let tenants = omitted.filter_map(|omitted| progress.tenants.get(&omitted.id));
    tenants.filter(|tenant| tenant.chain.is_some()).count()
}

/// Records the difference between the shard's time and the agent's clock. The shard follows a step of its clocks only slowly, and its
/// recovery points are misdated until it has caught up.
///
/// `at_ms` is the shard's time in the response to a request that started at `requested`.
async fn record_clock_offset(session: &Session, at_ms: u64, requested: Tick) -> Result<()> {
    let now_ms = clock::now_ms();
    let tolerance_ms = session.context.options.interval.as_millis();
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
            let shard = session.timeline.shard;
            let offset = clock::describe_offset(offset_ms);
            tracing::warn!("the time of shard {shard}, which dates its recovery points, is {offset}; check the clocks");
        }
    }
    Ok(())
}
