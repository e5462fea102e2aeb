//! Runs read-only commands on a published view, beside the executor. They wait for no round, and those of several connections run in
//! parallel. A connection has one job at a time, so the read barrier covers its own writes.

use std::{sync::Arc, time::Instant};

use kvfleet_api::Code;
use kvfleet_node_core::{app::UNTRACKED_BYTES, protocol::problem::Failure, raft::ReadPoint};
use kvfleet_redis::{keyspace::Error, reply::Reply};

use super::{
    backlog::next_keys,
    draining::Draining,
    keyspace::{Context, Effect},
    overlay::{Overlay, Place},
    round::MAX_DURATION,
    state::{TenantState, on_thread},
};
use crate::redis::job::{Job, Unit};
use crate::redis::outcome::{Outcome, rejected};
use crate::redis::pubsub::event::RoundEvents;

/// A run takes no more units once it holds this much memory, besides the values that its first unit has read.
const MAX_BYTES: u64 = 1 << 20;

/// The number of a connection's consecutive reads that ran on a thread.
#[derive(Default)]
pub(crate) struct ThreadStreak(u32);

impl ThreadStreak {
    const PROBE_INTERVAL: u32 = 8;

    /// A run that fails in the task is wasted. After two in a row, only an occasional read tries the task.
    fn should_try_task(&self) -> bool {
        self.0 < 2 || self.0.is_multiple_of(Self::PROBE_INTERVAL)
    }

    fn record(&mut self, place: Place) {
        self.0 = if place == Place::Thread { self.0.wrapping_add(1) } else { 0 };
    }
}

/// The outcomes of the first units of a job.
struct Run {
    overlay: Overlay,
    effects: Vec<Effect>,
    events: RoundEvents,
    outcomes: Vec<Outcome>,
}

/// Finishes some units of a job that only reads. It finishes none if they must be ordered with the executor's rounds.
pub(crate) async fn run(state: &Arc<TenantState>, job: &mut Job, streak: &mut ThreadStreak) -> Result<(), Failure> {
    let app = &state.app;
    let Some(opening) = state.shared.opening() else { return Ok(()) };
    let deadline = app.deadline(None)?;
    let forwarded = job.client.follower.and_then(|follower| app.leader().forwarded_read(follower));
    let mut point = match forwarded {
        Some(point) => point,
        None => app.plain_read_barrier(state.tenant, deadline).await?,
    };
    for is_time_recorded in [false, true] {
        let overlay_at = |place| state.overlay(&point, deadline, place, is_time_recorded);
        let in_task = if streak.should_try_task() { overlay_at(Place::Task)? } else { None };
        let in_task = in_task.map(|overlay| Run::of(state, job, overlay));
        let run = if let Some(run) = in_task.filter(|run| run.outcomes.len() == job.units.len()) {
            run
        } else {
            let Some(overlay) = overlay_at(Place::Thread)? else { break };
            let prefetch = app.prefetch(overlay.tenant.id, next_keys(std::iter::once(&*job)));
            if let Some(prefetch) = prefetch {
                prefetch.wait(deadline).await;
            }
            Box::pin(Run::on_thread(state, job, overlay, deadline)).await?
        };
        streak.record(run.overlay.budget.place);
        if run.overlay.has_unrecorded_expiry && !is_time_recorded {
            let now_ms = run.overlay.now_ms;
            drop(run);
            point = Box::pin(app.recorded_point(ReadPoint { now_ms, ..point }, deadline)).await?;
            continue;
        }
        let is_deposed = run.overlay.needs_leader && app.leader().own_term() != Some(job.client.term);
        if !is_deposed && !run.has_events() && state.shared.is_still_open(&opening, |keys| run.overlay.has_read_any(keys)) {
            run.finish(state, job);
        }
        break;
    }
    Ok(())
}

impl Run {
    async fn on_thread(state: &Arc<TenantState>, job: &mut Job, overlay: Overlay, deadline: tokio::time::Instant) -> Result<Run, Failure> {
        let slot = state.thread(&state.pools.readers, deadline).await?;
        let lent = Job::new(Arc::clone(&job.client), job.database, std::mem::take(&mut job.units), None);
        let state = Arc::clone(state);
        // Without its units, the job can only close the connection.
        job.is_unconfirmed = true;
        let (run, units) = on_thread(slot, move || (Run::of(&state, &lent, overlay), lent.units)).await?;
        job.units = units;
        job.is_unconfirmed = false;
        Ok(run)
    }

    fn of(state: &TenantState, job: &Job, mut overlay: Overlay) -> Run {
        let mut effects = Vec::new();
        let mut events = RoundEvents::new(overlay.tenant.notifications);
        let mut draining = Draining::default();
        let started = (overlay.budget.place == Place::Thread).then(Instant::now);
        let principal = job.principal();
        let mut outcomes = Vec::with_capacity(job.units.len());
        let mut max_bytes = None;
        let mut context = Context::new(state, &mut overlay, &mut effects, &mut events, &mut draining, job, &principal);
        for unit in &job.units {
            let result = match unit {
                Unit::Call(call) => context.call(call),
                Unit::Exec(calls, watches) => context.exec(calls, watches),
                Unit::Done(_, outcome) => {
                    outcomes.push(outcome.clone());
                    continue;
                }
                Unit::Flush(_) | Unit::Rest(..) | Unit::Confirm(..) => break,
            };
            // A unit fails only if it has had a thread and the whole budget. The executor waits for memory.
            if let Err(Error::Aborted(problem)) = &result
                && (started.is_none() || !outcomes.is_empty() || problem.code == Code::Overloaded)
            {
                break;
            }
            let bytes = context.overlay.budget.work_bytes();
            let reply_bytes = || result.as_ref().map_or(0, Reply::size) as u64;
            let max_bytes = *max_bytes.get_or_insert_with(|| bytes.saturating_sub(reply_bytes()) + MAX_BYTES);
            outcomes.push(result.or_else(rejected));
            if started.is_some_and(|started| started.elapsed() >= MAX_DURATION) || bytes >= max_bytes {
                break;
            }
        }
        overlay.retain(&state.values, &[], &[]);
        Run {
            overlay,
            effects,
            events,
            outcomes,
        }
    }

    /// Only the executor sends keyspace notifications, and removes expired keys for them or for client tracking.
    fn has_events(&self) -> bool {
        !self.events.unswept.is_empty() || self.effects.iter().any(|effect| matches!(effect, Effect::Notify(_)))
    }

    fn finish(self, state: &TenantState, job: &mut Job) {
        let bytes = self.outcomes.iter().flatten().map(Reply::size).sum::<usize>() as u64;
        if bytes > UNTRACKED_BYTES {
            let held = self.overlay.budget.take_memory();
            let Some(memory) = held.or_else(|| state.pools.memory.try_acquire(state.tenant, bytes)) else {
                return;
            };
            job.memory = Some(Arc::new(memory));
        }
        let revision = self.overlay.view.revision();
        if !state.shared.tracker.try_add(&self.events.tracked_reads, revision) {
            job.memory = None;
            return;
        }
        state.finish(&self.overlay, self.effects);
        job.finished.reserve(self.outcomes.len());
        self.outcomes.into_iter().for_each(|outcome| job.finish_marked(outcome));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of the reads try the task. `true` is a read that needs a thread.
    fn attempts(streak: &mut ThreadStreak, reads: &[bool]) -> usize {
        let attempt = |needs_thread: &&bool| {
            let tries = streak.should_try_task();
            streak.record(if tries && !**needs_thread { Place::Task } else { Place::Thread });
            tries
        };
        reads.iter().filter(attempt).count()
    }

    #[test]
    fn only_consecutive_misses_make_reads_start_on_a_thread() {
        let mut streak = ThreadStreak::default();
        assert_eq!(attempts(&mut streak, &[true, false].repeat(50)), 100);
        assert_eq!(attempts(&mut streak, &[true; 100]), 14);
        assert_eq!(attempts(&mut streak, &[false; 100]), 96);
    }
}
