//! The leader's garbage collection. Sweeps expired records, tokens and sessions, reaps range deletes, unowned pages, old tombstones and
//! deleted tenants, shrinks caches whose quota was lowered, and drops abandoned transfers.
//!
//! The work is proposed as ordinary commands: a bounded amount per log entry, one entry at a time, with pauses while light tenants wait.

mod turns;

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use self::turns::ExpiryTurns;
use crate::{
    raft::{
        core::Core,
        evict::Evictor,
        write::{prepared::RECORD_COST, propose::WriteRouter},
    },
    runtime,
    state::{Command, EntryId, RangeProgress, Response, TenantId, View, WorkLimit, transfers::TransferCommand},
};

/// Minimum interval after a sweep that leaves nothing behind, so that records that expire one by one cost few commands.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum interval while a tenant has keyspace notifications or client tracking, because only the sweep reports an expiry.
const NOTIFYING_INTERVAL: Duration = Duration::from_millis(100);
/// A command that takes longer is retried in a later iteration.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// After a command that leaves no backlog, the task sleeps as long as the command took, up to this limit, so that more work accumulates.
const MAX_COOLDOWN: Duration = Duration::from_millis(200);

/// Other work is checked at least this often, however long the sweep interval is. The table of remembered requests is bounded, and entries
/// that are not removed in time would block new ones.
const MAX_SLEEP: Duration = Duration::from_secs(10);

/// A range delete is left for this long to the member that received it, which reaps a small range itself and counts the records.
const RANGE_GRACE_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    Sweep,
    /// The rows of deleted tenants.
    Reap,
    /// The records hidden by this tenant's range deletes.
    ReapRange(TenantId),
    /// This tenant's pages without an owner.
    ReapPages(TenantId),
    /// This tenant's tombstones that are too old or too many.
    ReapTombstones(TenantId),
    /// This cache's records above a lowered quota.
    Shrink(TenantId),
    /// This tenant's expired tokens and sessions.
    SweepAccounts(TenantId),
    /// Staged transfers that get no more loads.
    DropIdleTransfers,
}

impl Task {
    /// Builds a command for a bounded part of the task. Returns `None` if there is nothing to do, or on a store error, which the next
    /// operation that depends on the read reports.
    async fn command(self, view: &Arc<View>, evictor: &Evictor, limit: WorkLimit) -> Option<Command> {
        match self {
            Task::Sweep => Some(Command::Sweep { limit }),
            Task::Reap => Some(Command::Reap { limit }),
            Task::SweepAccounts(tenant) => Some(Command::SweepAccounts { tenant }),
            Task::DropIdleTransfers => Some(Command::Transfer(TransferCommand::DropIdle)),
            Task::ReapRange(tenant) => {
                let view = Arc::clone(view);
                let scan = runtime::blocking(move || view.hidden_keys(tenant, None, limit.rows as usize));
                let hidden = scan.await.ok()?.ok()??;
                Some(Command::reap_range(tenant, hidden, None))
            }
            Task::ReapPages(tenant) => {
                let view = Arc::clone(view);
                let sets = runtime::blocking(move || view.unowned_pages(tenant, limit)).await.ok()?.ok()?;
                (!sets.is_empty()).then_some(Command::ReapPages { tenant, sets })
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

/// Round-robin scheduler, so that continuous expiry does not starve reaping, or the reverse.
struct Scheduler {
    swept_last: bool,
    /// The tenant whose range deletes were reaped last. `None` after deleted tenants were reaped.
    reaped_last: Option<TenantId>,
    /// The tenant whose tombstones were reaped last, and whether that was the most recent reap.
    tombstones_last: (Option<TenantId>, bool),
    /// The cache that was shrunk last, and whether that was the most recent task other than a sweep.
    shrunk_last: (Option<TenantId>, bool),
    /// Whether the most recent task other than a sweep of records was a sweep of accounts.
    accounts_last: bool,
    /// The tenant whose pages were reaped last, and whether that was the most recent task other than a sweep of records.
    pages_last: (Option<TenantId>, bool),
    /// The earliest time of the next sweep.
    sweep_at: Instant,
}

impl Scheduler {
    fn new() -> Self {
        Scheduler {
            swept_last: false,
            reaped_last: None,
            tombstones_last: (None, false),
            shrunk_last: (None, false),
            accounts_last: false,
            pages_last: (None, false),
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

    /// The next task other than a sweep. Each tenant with range deletes gets one slot per round, and all deleted tenants share one.
    fn next_reap(&self, view: &View, now_ms: u64) -> Option<Task> {
        // One command finishes this task, so it needs no slot in the rotation.
        if view.drop_idle_transfers_due(now_ms) {
            return Some(Task::DropIdleTransfers);
        }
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
        let data = || if was_last { rows().or_else(caches) } else { caches().or_else(rows) };
        let accounts = || view.sweep_accounts_due(now_ms).map(Task::SweepAccounts);
        let others = || {
            if self.accounts_last {
                data().or_else(accounts)
            } else {
                accounts().or_else(data)
            }
        };
        let (last, was_last) = self.pages_last;
        let pages = || view.reap_pages_due(last).map(Task::ReapPages);
        if was_last {
            others().or_else(pages)
        } else {
            pages().or_else(others)
        }
    }

    /// The time to sleep when there is nothing to do and no sweep is needed within `interval`.
    fn idle_delay(&mut self, interval: Duration) -> Duration {
        let now = Instant::now();
        if now >= self.sweep_at {
            self.sweep_at = now + interval;
        }
        self.sweep_at.saturating_duration_since(now).min(MAX_SLEEP)
    }

    /// Records a completed task. `more` is true if it left work behind.
    fn done(&mut self, task: Task, more: bool) {
        self.swept_last = task == Task::Sweep;
        if let Task::ReapPages(tenant) = task {
            self.pages_last = (Some(tenant), true);
            return;
        }
        if task != Task::Sweep {
            self.pages_last.1 = false;
            self.accounts_last = matches!(task, Task::SweepAccounts(_));
        }
        if !matches!(task, Task::Sweep | Task::SweepAccounts(_)) {
            self.shrunk_last.1 = matches!(task, Task::Shrink(_));
        }
        if !matches!(task, Task::Sweep | Task::SweepAccounts(_) | Task::Shrink(_)) {
            self.tombstones_last.1 = matches!(task, Task::ReapTombstones(_));
        }
        match task {
            Task::SweepAccounts(_) | Task::DropIdleTransfers | Task::ReapPages(_) => {}
            Task::Sweep if more => {}
            Task::Sweep => self.sweep_at = Instant::now() + MIN_INTERVAL,
            Task::Reap => self.reaped_last = None,
            Task::ReapRange(tenant) => self.reaped_last = Some(tenant),
            Task::ReapTombstones(tenant) => self.tombstones_last.0 = Some(tenant),
            Task::Shrink(tenant) => self.shrunk_last.0 = Some(tenant),
        }
    }
}

/// Position of the leader's scan for expiries. Nothing is scanned twice until another entry is applied.
#[derive(Default)]
struct ExpiryScan {
    applied: Option<EntryId>,
    until_ms: u64,
}

impl ExpiryScan {
    /// The time at which a sweep is due, if that is within `interval`.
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
        let view = Arc::clone(view);
        let from_ms = self.until_ms;
        // A store error is reported by the next operation that depends on the read.
        let due = runtime::blocking(move || view.sweep_due(from_ms, until_ms)).await.ok()?.ok()?;
        self.until_ms = due.unwrap_or(u64::MAX).saturating_sub(1).min(now_ms);
        due
    }
}

async fn take_turn(core: &Core, writes: &WriteRouter, mut turns: ExpiryTurns, now_ms: u64) -> Option<ExpiryTurns> {
    let view = core.views.latest();
    let limit = core.scheduler.reaping_step();
    let (command, turns) = runtime::blocking(move || (turns.next(&view, now_ms, limit), turns)).await.ok()?;
    if let Some(command) = command.ok()? {
        writes.propose_background(command, Instant::now() + COMMAND_TIMEOUT).await.ok()?;
    }
    Some(turns)
}

/// Sweeps and reaps whenever this member leads.
pub(crate) async fn sweep(core: Arc<Core>, writes: Arc<WriteRouter>, evictor: Arc<Evictor>) {
    let mut leadership = core.leadership.subscribe();
    let mut scheduler = Scheduler::new();
    let mut expiries = ExpiryScan::default();
    let mut turns = ExpiryTurns::default();
    // The sender lives in the core, so this ends only with the task.
    while leadership.wait_for(|current| current.is_leader).await.is_ok() {
        let view = core.views.latest();
        let now_ms = core.transport.clock().local_now(view.clock_ms());
        let longest = if view.has_notifications() || core.views.has_tracked_tenants() {
            NOTIFYING_INTERVAL
        } else {
            Duration::MAX
        };
        let interval = Duration::from_millis(view.settings().sweep_interval_ms).clamp(MIN_INTERVAL, longest);
        let due = expiries.sweep_due(&view, now_ms, interval).await;
        let task = scheduler.next(due.is_some_and(|due| due <= now_ms), scheduler.next_reap(&view, now_ms));
        let limit = core.scheduler.reaping_step();
        let command = match task {
            Some(task) => task.command(&view, &evictor, limit).await,
            None => None,
        };
        drop(view);
        if command.is_none()
            && let Some(idle) = task
        {
            // Mark the task as done, so that it does not block the others.
            scheduler.done(idle, false);
        }
        let next = match task.zip(command) {
            Some((task, command)) => {
                let started = Instant::now();
                match writes.propose_background(command, started + COMMAND_TIMEOUT).await {
                    Ok(response @ (Response::Swept { more: true, .. } | Response::RangeDeleted(RangeProgress { more: true, .. }))) => {
                        scheduler.done(task, true);
                        if task == Task::Sweep {
                            // After a failure the search starts again, and the next sweep reports a cause that lasts.
                            turns = take_turn(&core, &writes, turns, now_ms).await.unwrap_or_default();
                        }
                        match (task, response) {
                            // The sweep has stopped at a locked tenant.
                            (Task::Sweep, Response::Swept { removed: 0, .. }) => MIN_INTERVAL,
                            _ => core.scheduler.charge_background(RECORD_COST * limit.rows),
                        }
                    }
                    Ok(_) => {
                        scheduler.done(task, false);
                        started.elapsed().min(MAX_COOLDOWN)
                    }
                    Err(error) => {
                        tracing::debug!(%error, "a sweep failed; retrying later");
                        MIN_INTERVAL
                    }
                }
            }
            // A record written during the sleep may also expire during it. Readers do not see it, and it is swept afterwards.
            None => scheduler.idle_delay(due.map_or(interval, |due| {
                Duration::from_millis(due.saturating_sub(now_ms)).clamp(MIN_INTERVAL, interval)
            })),
        };
        tokio::select! {
            () = tokio::time::sleep(next) => {}
            _ = leadership.changed() => scheduler.sweep_at = Instant::now(),
            () = core.views.notifications_enabled() => scheduler.sweep_at = Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        state::{CommittedEntry, EntryBody, Machine, Proposal, transfers::samples::stage},
        storage::FjallStore,
    };

    /// Neither continuous expiry nor continuous reaping starves the other.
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

    #[tokio::test]
    async fn abandoned_transfer_is_dropped_after_an_hour() {
        let directory = tempfile::tempdir().unwrap();
        let (mut machine, views) = Machine::open(FjallStore::open(directory.path()).unwrap()).unwrap();
        let id = EntryId { term: 1, index: 1 };
        let command = stage("t", "acme");
        let body = EntryBody::Proposal(Proposal { time_ms: 1_000, command });
        machine.apply(vec![CommittedEntry { id, body }]).unwrap();
        let task = |now_ms| Scheduler::new().next_reap(&views.latest(), now_ms);
        assert_eq!((task(3_600_999), task(3_601_000)), (None, Some(Task::DropIdleTransfers)));
    }

    /// Remembered requests and deleted tenants are removed even if records are swept only once a day.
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
