//! The task in which all connections of a tenant meet. It runs one round at a time, and replies only after the round is committed, or,
//! if it changed nothing, after it has run behind a read barrier. `decision` has these rules, and `retry` those for a round that
//! must run again. Small rounds commit in the `background`.

mod background;
mod commit;
mod long_write;

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use kvfleet_api::Code;
use kvfleet_node_core::{
    app::{self, App, TenantLock, WriteOutcome},
    protocol::problem::Failure,
    raft::ReadPoint,
};
use kvfleet_node_state::state::{TenantId, WorkLimit, Write};
use kvfleet_redis::reply::Reply;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

use super::{
    backlog::{Backlog, next_keys},
    decision::{Basis, Step, next_step},
    flush::flush,
    in_flight::{FEW_UNITS, InFlightRounds},
    notifier::Notifier,
    overlay::{Place, can_be_awaited, type_of},
    retry::{Ended, Retry},
    round::{Round, RoundLimits, Spoiled},
    shared::{ClosedGate, TenantShared},
    state::{TenantState, on_thread},
};
use crate::redis::job::{Call, Job, Queued, Unit};
use crate::redis::outcome::{deposed, failed, is_unknown};

/// After a round has needed a thread, this many get one at once, so that few run twice.
const THREAD_ROUNDS: u32 = 8;
/// Interval at which blocked pops look for pushes through REST, and for their timeouts.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A pop whose list has an element may wait this much longer than its timeout for a round to serve it.
const READY_GRACE: Duration = Duration::from_secs(1);
const MEMORY_RETRY_DELAY: Duration = Duration::from_millis(2);
/// Interval at which cached values are dropped, so that their memory is divided among tenants again.
const TRIM_INTERVAL: Duration = Duration::from_secs(30);
/// Scripts and cursors outlive a tenant's last command and connection by this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) struct Executor {
    app: App,
    /// The permanent id.
    tenant: TenantId,
    state: Arc<TenantState>,
    shared: Arc<TenantShared>,
    notifier: Notifier,
    backlog: Backlog,
    in_flight: InFlightRounds,
    /// Set while a push is committed but its blocked pops are not served yet, which no read may see.
    unserved_push: Option<ClosedGate>,
    retry: Retry,
    /// Counts down from [`THREAD_ROUNDS`].
    thread_rounds: u32,
}

impl Executor {
    pub(crate) fn new(state: Arc<TenantState>) -> Self {
        Executor {
            app: state.app.clone(),
            shared: Arc::clone(&state.shared),
            notifier: Notifier::new(&state),
            tenant: state.tenant,
            state,
            thread_rounds: 0,
            backlog: Backlog::default(),
            in_flight: InFlightRounds::default(),
            unserved_push: None,
            retry: Retry::new(),
        }
    }

    /// Runs until `inbox` is closed. `on_idle` may close it.
    pub(crate) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Queued>, on_idle: impl Fn()) {
        let mut poll_at = Instant::now();
        let mut last_round = Instant::now();
        // Whether the tenant's jobs have overlapped in the last round, so that more are likely to follow the next one.
        let mut is_concurrent = false;
        let mut trim = tokio::time::interval_at(Instant::now() + TRIM_INTERVAL, TRIM_INTERVAL);
        loop {
            let may_run = self.may_run();
            let awaits_jobs = self.min_jobs().is_some();
            tokio::select! {
                biased;
                oldest = self.in_flight.next() => self.conclude_finished(oldest).await,
                _ = trim.tick() => {
                    self.state.values.lock().clear();
                    self.state.watches.lock().prune();
                    self.shared.channels.task_results.lock().prune();
                    if last_round.elapsed() >= IDLE_TIMEOUT {
                        on_idle();
                    }
                }
                () = sleep_until(poll_at), if self.backlog.blocked.count() > 0 => {
                    let started = Instant::now();
                    self.poll_blocked().await;
                    // Polling takes at most a tenth of the time, however many keys there are.
                    poll_at = Instant::now() + POLL_INTERVAL.max(9 * started.elapsed()).min(20 * POLL_INTERVAL);
                }
                () = std::future::ready(()), if may_run && self.backlog.is_runnable() => {}
                received = inbox.recv(), if awaits_jobs => {
                    let Some(queued) = received else { break };
                    let is_small = queued.job.units.len() < FEW_UNITS;
                    self.backlog.queue.push_back(queued);
                    // Tokio runs this task right after the session that woke it, ahead of the other sessions that have input. Without
                    // a yield, each of them would get a round of its own.
                    if is_concurrent && is_small {
                        tokio::task::yield_now().await;
                    }
                }
                () = self.notifier.pending() => {}
            }
            self.notifier.send_pending().await;
            self.backlog.receive(&mut inbox);
            let timeout = Duration::from_millis(self.app.latest_view().settings().request_timeout_ms);
            self.backlog.drop_late_jobs(timeout);
            self.shared.blocked_pops.store(self.backlog.blocked.count(), Relaxed);
            if self.may_run() && self.backlog.is_runnable() {
                let mut work = self.app.begin_tenant_work(self.tenant);
                let run = async {
                    // A heavy tenant has waited at the scheduler's gate, behind its own sessions.
                    self.backlog.receive(&mut inbox);
                    if self.may_run() { self.run_next().await } else { Ok(()) }
                };
                let result = work.run(pin!(run)).await;
                self.shared.channels.end_round();
                if let Err(Failure(problem)) = result {
                    self.backlog.fail_all(&problem.into());
                }
                last_round = Instant::now();
                is_concurrent = self.in_flight.jobs() > 1;
            }
            if !self.backlog.has_ready_pops() {
                self.unserved_push = None;
            }
        }
        if let Some(sandboxes) = &self.state.sandboxes {
            sandboxes.release(self.tenant.0.into());
        }
    }

    /// Runs a round or a flush. Fails if no unit could run. No job joins the queue meanwhile, so a barrier is later than every command.
    async fn run_next(&mut self) -> Result<(), Failure> {
        let may_write = self.backlog.may_write(self.retry.max_units());
        if may_write && self.app.is_frozen(self.tenant) {
            sleep(app::HOLD_INTERVAL).await;
            return Ok(());
        }
        if !self.backlog.has_ready_pops()
            && let Some(Queued { job, .. }) = self.backlog.queue.front()
            && let Some(Unit::Flush(call)) = job.units.front()
        {
            let outcome = Box::pin(self.flush(job, call)).await.or_else(failed);
            if let Some(mut queued) = self.backlog.queue.pop_front() {
                queued.job.finish_unit(outcome);
                queued.hand_back();
            }
            // The next command may create a stream again, and its old consumers must fail first.
            self.backlog.blocked.wake_readers();
            return Ok(());
        }
        let tenant = self.app.latest_view().storage_id(self.tenant);
        let prefetch = self
            .app
            .prefetch(tenant, next_keys(self.backlog.queue.iter().map(|queued| &queued.job)));
        if let Some(prefetch) = prefetch {
            prefetch.wait(self.app.deadline(None)?).await;
        }
        if self.retry.take_barrier() || !may_write {
            let point = self.barrier().await?;
            self.round(point, Basis::Barrier, None).await?;
        } else {
            let point = ReadPoint {
                view: self.app.latest_view(),
                now_ms: self.app.now_ms(),
                age: None,
            };
            self.round(point, Basis::LatestView, None).await?;
        }

        if self.retry.take_lock() {
            Box::pin(self.locked_round()).await?;
        }
        Ok(())
    }

    /// Runs and commits one round. It runs at most once on each basis. With a `lock`, `point` is that of the lock.
    async fn round(&mut self, mut point: ReadPoint, mut basis: Basis, lock: Option<&TenantLock<'_>>) -> Result<(), Failure> {
        let mut run = self.execute(point.clone(), basis).await?;
        while let Some((round, write)) = run.take() {
            match next_step(round.summary(&write), basis, self.app.leader().own_term()) {
                Step::Commit if basis == Basis::LatestView && self.is_independent(&round, &write) => {
                    self.commit_in_background(round, write)?
                }
                // The round runs again when the rounds in flight have ended.
                _ if !self.in_flight.is_empty() => {
                    self.in_flight.close();
                    self.discard(round);
                }
                Step::Commit => {
                    let may_outlast_pops = self.backlog.blocked.count() > 0 && (lock.is_some() || app::takes_several_entries(&write));
                    self.commit(round, write, basis, lock).await?;
                    if may_outlast_pops {
                        self.backlog.blocked.expire(&mut self.backlog.queue, Duration::ZERO);
                    }
                }
                Step::RunAgain => self.prepare_rerun(round).await,
                Step::Refuse => self.refuse(round, deposed()),
                Step::Barrier => {
                    point = self.barrier().await?;
                    basis = Basis::Barrier;
                    run = if point.view.applied() == round.overlay.view.applied() {
                        Some((round, write))
                    } else {
                        self.discard(round);
                        self.execute(point.clone(), basis).await?
                    };
                }
                Step::RecordTime => {
                    point.now_ms = point.now_ms.max(round.overlay.now_ms);
                    self.discard(round);
                    point = self.app.recorded_point(point, self.app.deadline(None)?).await?;
                    basis = Basis::RecordedTime;
                    run = self.execute(point.clone(), basis).await?;
                }
            }
        }
        Ok(())
    }

    async fn prepare_rerun(&mut self, mut round: Round) {
        let spoiled = round.spoiled.take();
        let units = round.units;
        self.discard(round);
        match spoiled {
            Some(Spoiled::Overtakes(keys)) => keys.into_iter().for_each(|key| self.backlog.blocked.ready.add(key)),
            Some(Spoiled::DelaysPop(units)) => self.retry.record(Ended::Spoiled(units)),
            _ => self.retry.record(Ended::Spoiled(units)),
        }
        if units == 0 {
            self.backlog.postpone_first();
            sleep(MEMORY_RETRY_DELAY).await;
        }
    }

    async fn flush(&self, job: &Job, call: &Call) -> Result<Reply, Failure> {
        self.barrier().await?;
        let tenant = self.app.storage_id(&job.principal());
        self.state.info.lock().record_usage(&self.app.latest_view(), tenant);
        if self.app.leader().own_term() != Some(job.client.term) {
            return Err(deposed());
        }
        let _closed = self.shared.direct_reads.close();
        let principal = job.principal();
        let flushed = Box::pin(flush(&self.app, &principal, job.database, call));
        self.notifier.during_flush(call, job.database, flushed).await
    }

    async fn barrier(&self) -> Result<ReadPoint, Failure> {
        let deadline = self.app.deadline(None)?;
        let point = self.app.read_barrier(deadline).await?;
        let tenant = point.view.storage_id(self.tenant);
        self.app.unlocked_point(point, tenant, deadline).await
    }

    /// Runs the units, and plans their write. Returns `None` if a limit refuses it, or if they must run later.
    async fn execute(&mut self, point: ReadPoint, basis: Basis) -> Result<Option<(Round, Write)>, Failure> {
        let state = Arc::clone(&self.state);
        let deadline = self.app.deadline(None)?;

        // A short round runs in this task, which saves two thread switches. After a recent failure there, it gets a thread at once.
        self.thread_rounds = self.thread_rounds.saturating_sub(1);
        let mut place = if self.thread_rounds == 0 && self.backlog.is_short() {
            Place::Task
        } else {
            Place::Thread
        };

        // This repeats at most once: a round that fails in the task runs again on a thread.
        let (round, write) = loop {
            // The long write of an earlier leader or of a failed round may not have ended yet.
            let Some(overlay) = state.overlay(&point, deadline, place, basis == Basis::RecordedTime)? else {
                self.retry.record(Ended::Outdated);
                return Ok(None);
            };

            let limits = &overlay.tenant.config.limits;
            let slice = self.app.slice();
            let limits = RoundLimits {
                units: self.retry.max_units(),
                size: WorkLimit {
                    rows: limits.max_batch_operations.min(slice.rows.into()) as u32,
                    bytes: slice.bytes.min(limits.max_batch_size / 4),
                },
            };
            let run = move |state: &TenantState, backlog: &mut Backlog| {
                let mut round = Round::run(state, backlog, overlay, limits);
                let write = match round.spoiled {
                    Some(_) => Ok(Write::new(round.overlay.tenant.id, Vec::new())),
                    None => round.plan(state.page_above),
                };
                (round, write)
            };

            if place == Place::Thread {
                let slot = state.thread(&state.pools.threads, deadline).await?;
                // The thread owns the backlog while the round runs.
                let mut backlog = std::mem::take(&mut self.backlog);
                let (ran, backlog) = on_thread(slot, move || (run(&state, &mut backlog), backlog)).await?;
                self.backlog = backlog;
                break ran;
            }
            match run(&state, &mut self.backlog) {
                (round, Ok(write)) if round.spoiled.is_none() => break (round, Ok(write)),
                _ => {
                    place = Place::Thread;
                    self.thread_rounds = THREAD_ROUNDS;
                }
            }
        };

        match write {
            Ok(write) => {
                self.shared.channels.begin_commit(round.overlay.written());
                return Ok(Some((round, write)));
            }
            Err(failure) => self.refuse(round, failure),
        }
        Ok(None)
    }

    async fn poll_blocked(&mut self) {
        let view = self.app.latest_view();
        let tenant = view.storage_id(self.tenant);
        let revision = view.revision();
        let Backlog { queue, blocked, .. } = &mut self.backlog;
        if blocked.polled_revision != Some(revision) {
            let keys = blocked.keys();
            let with_revision = move |key: String| {
                let header = view.header(tenant, &key).ok();
                let awaited = header.map(|header| header.filter(|header| type_of(header).is_some_and(can_be_awaited)));
                (key, awaited.map(|header| header.map_or(0, |header| header.revision)))
            };
            let read = move || Ok(keys.into_iter().map(with_revision).collect::<Vec<_>>());
            // If no thread is free, the next poll tries again.
            if let Ok(polled) = self.app.read_blocking(tenant, read).await {
                blocked.polled_revision = Some(revision);
                polled.into_iter().for_each(|(key, revision)| blocked.record_poll(key, revision));
            }
        }
        blocked.expire(queue, READY_GRACE);
    }
}

/// Whether a quota or a full disk has refused a write, which is then certainly not applied.
fn lacks_space(outcome: &Result<WriteOutcome, Failure>) -> bool {
    let is_full = |Failure(problem): &Failure| {
        !is_unknown(problem)
            && matches!(
                problem.code,
                Code::StorageQuotaExceeded | Code::KeyCountExceeded | Code::InsufficientStorage
            )
    };
    match outcome {
        Ok(WriteOutcome::Applied { .. }) => false,
        Ok(WriteOutcome::Refused { refusal, .. }) => is_full(&app::refused(refusal.clone())),
        Err(failure) => is_full(failure),
    }
}
