//! What only the leader does of its own accord: it has expired records swept, the records of range deletes, old tombstones and the rows of
//! deleted tenants reaped, and caches shrunk whose quota was lowered; a bounded piece of work per log entry, one entry at a time, and half of the
//! time none. In: the latest view. Out: commands, proposed like any other. Absent: which rows go (`state` and `recency` decide).

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    raft::{
        core::Core,
        evict::Evictor,
        write::{forward_budget::ForwardCost, propose::WriteRouter},
    },
    runtime,
    state::{Command, EntryId, Response, TenantId, View, WorkLimit},
};

/// The shortest pause between two sweeps that leave nothing behind, so that many records that expire one by one cost few commands.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// How long a command may take before it is left for the next look.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// After a command pauses as much time as it took, up to this: those who write meanwhile have the log and the apply threads half of the time.
const MAX_COOLDOWN: Duration = Duration::from_millis(200);

/// Sweeps may be configured to be rare. Whether anything else is to be done is looked at this often all the same: what is remembered of requests
/// has a bound, and what is not forgotten in time would keep new ones out.
const MAX_SLEEP: Duration = Duration::from_secs(10);

/// For so long a range delete is left to the member that was asked for it: it removes a small one itself, and counts the records.
const RANGE_GRACE_MS: u64 = 1_000;

/// What is to be done next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    Sweep,
    /// The rows of deleted tenants.
    Reap,
    /// What range deletes of this tenant hide.
    ReapRange(TenantId),
    /// Tombstones of this tenant that are old, or more than it keeps.
    ReapTombstones(TenantId),
    /// What this cache has above a quota that was lowered.
    Shrink(TenantId),
}

impl Task {
    /// A bounded piece of it; none when there is nothing to do, or the store cannot be read: that is met again by the next that must read it.
    async fn command(self, view: &Arc<View>, evictor: &Evictor) -> Option<Command> {
        let limit = WorkLimit::STEP;
        match self {
            Task::Sweep => Some(Command::Sweep { limit }),
            Task::Reap => Some(Command::Reap { limit }),
            Task::ReapRange(tenant) => {
                let view = Arc::clone(view);
                let scan = runtime::blocking(move || view.hidden_keys(tenant, None, limit.rows as usize));
                let hidden = scan.await.ok()?.ok()??;
                Some(Command::reap_range(tenant, hidden))
            }
            Task::ReapTombstones(tenant) => {
                let view = Arc::clone(view);
                let scan = runtime::blocking(move || view.old_tombstones(tenant, limit));
                Some(Command::reap_tombstones(tenant, scan.await.ok()?.ok()?))
            }
            Task::Shrink(tenant) => {
                let victims = evictor.victims_over_quota(tenant, Instant::now() + COMMAND_TIMEOUT).await?;
                (!victims.is_empty()).then(|| Command::shrink(tenant, victims))
            }
        }
    }
}

/// Whose turn it is. While records expire without end those that were deleted must go too, and the other way round.
struct Scheduler {
    swept_last: bool,
    /// Whose range deletes were reaped last; none when it was deleted tenants that were.
    reaped_last: Option<TenantId>,
    /// Whose tombstones were reaped last, and whether that was the last thing that was reaped.
    tombstones_last: (Option<TenantId>, bool),
    /// Which cache was shrunk last, and whether that was the last thing that was done beside sweeps.
    shrunk_last: (Option<TenantId>, bool),
    /// When the next sweep may come.
    sweep_at: Instant,
}

impl Scheduler {
    fn new() -> Self {
        Scheduler {
            swept_last: false,
            reaped_last: None,
            tombstones_last: (None, false),
            shrunk_last: (None, false),
            sweep_at: Instant::now(),
        }
    }

    fn next(&self, sweep_due: bool, reap: Option<Task>) -> Option<Task> {
        let sweep = sweep_due && Instant::now() >= self.sweep_at;
        if sweep && !(self.swept_last && reap.is_some()) {
            return Some(Task::Sweep);
        }
        reap
    }

    /// What is to be reaped next: each tenant with range deletes has its turn, and so have all deleted tenants together.
    fn next_reap(&self, view: &View, now_ms: u64) -> Option<Task> {
        let until_ms = now_ms.saturating_sub(RANGE_GRACE_MS);
        let range = |last| view.reap_range_due(last, until_ms).map(Task::ReapRange);
        let deleted = || (view.reap_due() || view.reap_requests_due(now_ms)).then_some(Task::Reap);
        let records = || range(self.reaped_last).or_else(deleted).or_else(|| range(None));
        let (last, was_last) = self.tombstones_last;
        let tombstones = || view.reap_tombstones_due(last).map(Task::ReapTombstones);
        let rows = || {
            if was_last {
                records().or_else(tombstones)
            } else {
                tombstones().or_else(records)
            }
        };
        let (last, was_last) = self.shrunk_last;
        let caches = || view.shrink_due(last).map(Task::Shrink);
        if was_last { rows().or_else(caches) } else { caches().or_else(rows) }
    }

    /// How long to sleep when there is nothing to do now, and no sweep is wanted before `pause` is over.
    fn idle_delay(&mut self, interval: Duration) -> Duration {
        let now = Instant::now();
        if now >= self.sweep_at {
            self.sweep_at = now + interval;
        }
        self.sweep_at.saturating_duration_since(now).min(MAX_SLEEP)
    }

    /// Notes what was done, and whether it has left more behind.
    fn done(&mut self, task: Task, more: bool) {
        self.swept_last = task == Task::Sweep;
        if task != Task::Sweep {
            self.shrunk_last.1 = matches!(task, Task::Shrink(_));
        }
        if !matches!(task, Task::Sweep | Task::Shrink(_)) {
            self.tombstones_last.1 = matches!(task, Task::ReapTombstones(_));
        }
        match task {
            Task::Sweep if more => {}
            Task::Sweep => self.sweep_at = Instant::now() + MIN_INTERVAL,
            Task::Reap => self.reaped_last = None,
            Task::ReapRange(tenant) => self.reaped_last = Some(tenant),
            Task::ReapTombstones(tenant) => self.tombstones_last.0 = Some(tenant),
            Task::Shrink(tenant) => self.shrunk_last.0 = Some(tenant),
        }
    }
}

/// Where the leader has looked for expiries: at nothing twice while no entry is applied.
#[derive(Default)]
struct ExpiryScan {
    applied: Option<EntryId>,
    until_ms: u64,
}

impl ExpiryScan {
    /// When a sweep is due, if that is within `longest`.
    async fn sweep_due(&mut self, view: &Arc<View>, now_ms: u64, interval: Duration) -> Option<u64> {
        let until_ms = now_ms.saturating_add(u64::try_from(interval.as_millis()).unwrap_or(u64::MAX));
        if view.next_expiry_ms() > until_ms {
            return None;
        }
        if view.applied() != self.applied {
            *self = ExpiryScan {
                applied: view.applied(),
                until_ms: 0,
            };
        }
        let (view, from_ms) = (Arc::clone(view), self.until_ms);
        // A store that cannot be read is met again by the next that must read it.
        let due = runtime::blocking(move || view.sweep_due(from_ms, until_ms)).await.ok()?.ok()?;
        self.until_ms = due.unwrap_or(u64::MAX).saturating_sub(1).min(now_ms);
        due
    }
}

/// Sweeps and reaps whenever this member leads.
pub(crate) async fn sweep(core: Arc<Core>, writes: Arc<WriteRouter>, evictor: Arc<Evictor>) {
    let mut leadership = core.leadership.subscribe();
    let (mut scheduler, mut expiries) = (Scheduler::new(), ExpiryScan::default());
    // The sender lives in the core, so this ends only with the task.
    while leadership.wait_for(|current| current.is_leader).await.is_ok() {
        let view = core.views.latest();
        let now_ms = core.transport.clock().local_now(view.clock_ms());
        let interval = Duration::from_millis(view.settings().sweep_interval_ms).max(MIN_INTERVAL);
        let due = expiries.sweep_due(&view, now_ms, interval).await;
        let task = scheduler.next(due.is_some_and(|due| due <= now_ms), scheduler.next_reap(&view, now_ms));
        let command = match task {
            Some(task) => task.command(&view, &evictor).await,
            None => None,
        };
        drop(view);
        if let Some(idle) = task.filter(|_| command.is_none()) {
            // It keeps no other chore waiting.
            scheduler.done(idle, false);
        }
        let next = match task.zip(command) {
            Some((task, command)) => {
                let started = Instant::now();
                match writes.propose(command, ForwardCost::default(), started + COMMAND_TIMEOUT).await {
                    Ok(response) => {
                        scheduler.done(task, matches!(response, Response::Swept { more: true, .. }));
                        started.elapsed().min(MAX_COOLDOWN)
                    }
                    Err(error) => {
                        tracing::debug!(%error, "a sweep is left for later");
                        MIN_INTERVAL
                    }
                }
            }
            // A record written during the pause may expire within it; it is swept at its end, and absent for readers before.
            None => scheduler.idle_delay(due.map_or(interval, |due| {
                Duration::from_millis(due.saturating_sub(now_ms)).clamp(MIN_INTERVAL, interval)
            })),
        };
        tokio::select! {
            () = tokio::time::sleep(next) => {}
            _ = leadership.changed() => scheduler.sweep_at = Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a due expiry at every look the rows of deleted tenants still go, and while those do not end what expires still goes.
    #[tokio::test(start_paused = true)]
    async fn sweeps_and_reaps_alternate() {
        let mut scheduler = Scheduler::new();
        let mut done = Vec::new();
        for _ in 0..4 {
            let task = scheduler.next(true, Some(Task::Reap)).expect("both are due");
            scheduler.done(task, true);
            done.push(task == Task::Sweep);
        }
        assert_eq!(done, [true, false, true, false]);
    }

    /// Requests are forgotten and deleted tenants go although records are swept once a day.
    #[tokio::test(start_paused = true)]
    async fn long_sweep_interval_does_not_delay_other_tasks() {
        const DAY: Duration = Duration::from_secs(86_400);
        let mut scheduler = Scheduler::new();
        assert_eq!(scheduler.idle_delay(DAY), MAX_SLEEP);
        tokio::time::advance(MAX_SLEEP).await;
        assert_eq!(scheduler.next(true, Some(Task::Reap)), Some(Task::Reap));
        tokio::time::advance(DAY - MAX_SLEEP - MIN_INTERVAL).await;
        assert_eq!((scheduler.next(true, None), scheduler.idle_delay(DAY)), (None, MIN_INTERVAL));
        tokio::time::advance(MIN_INTERVAL).await;
        assert_eq!(scheduler.next(true, None), Some(Task::Sweep));
    }

    #[tokio::test(start_paused = true)]
    async fn sweeps_keep_a_minimum_interval_and_reaps_run_in_between() {
        let mut scheduler = Scheduler::new();
        let sweep = scheduler.next(true, Some(Task::Reap)).expect("both are due");
        scheduler.done(sweep, false);
        for _ in 0..3 {
            let task = scheduler.next(true, Some(Task::Reap)).expect("the reap is due");
            assert_eq!(task, Task::Reap);
            scheduler.done(task, true);
        }
        assert_eq!(scheduler.next(true, None), None);
        tokio::time::advance(MIN_INTERVAL).await;
        assert_eq!(scheduler.next(true, Some(Task::Reap)), Some(Task::Sweep));
    }
}
