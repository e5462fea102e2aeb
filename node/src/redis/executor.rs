//! The task in which all connections of a tenant meet. It runs one round at a time, and replies only after the round is committed, or,
//! if it changed nothing, after it has run behind a read barrier. A second executor on a deposed leader is therefore harmless.

use std::{collections::VecDeque, pin::pin, sync::Arc, time::Duration};

use kvfleet_api::{Code, Problem};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

use super::{
    blocked::{BlockedPops, postpone_first},
    job::{Queued, Unit},
    keyspace::{Effect, TenantState},
    outcome::is_unknown,
    overlay::{self, Overlay},
    round::{Progress, Round},
};
use crate::{
    app::{self, App, WriteOutcome},
    limits::{fair_share::SharePool, scheduler, slicer::SLICE_LIMIT},
    locked::Locked,
    protocol::problem::Failure,
    raft::ReadPoint,
    state::{OpOutcome, Refusal, TenantId, ValueLocation, WorkLimit, Write},
};

const MAX_UNITS: usize = 4_096;
/// Interval at which blocked pops look for pushes through REST, and for their timeouts.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MEMORY_RETRY_DELAY: Duration = Duration::from_millis(2);
/// Interval at which decoded collections are dropped, so that their memory is divided among tenants again.
const TRIM_INTERVAL: Duration = Duration::from_secs(30);
/// Scripts and cursors outlive a tenant's last command and connection by this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// The resources that the executors of a member share.
#[derive(Clone)]
pub(super) struct RoundPools {
    pub(super) threads: Arc<SharePool>,
    pub(super) memory: Arc<SharePool>,
}

pub(super) struct Executor {
    app: App,
    /// The permanent id.
    tenant: TenantId,
    pools: RoundPools,
    /// Never contended: the task waits while a round holds it on a blocking thread.
    state: Arc<Locked<TenantState>>,
    queue: VecDeque<Queued>,
    blocked: BlockedPops,
    /// The revision at which no blocked pop could be served.
    polled_revision: Option<u64>,
    /// Halved when a round is refused, until the unit at fault runs alone. Doubled when a round succeeds.
    max_units: usize,
    /// Whether the latest view has proved to be outdated.
    had_conflict: bool,
}

impl Executor {
    pub(super) fn new(tenant: TenantId, pools: RoundPools, state: TenantState) -> Self {
        Executor {
            app: state.app.clone(),
            tenant,
            pools,
            state: Arc::new(Locked::new(state)),
            queue: VecDeque::new(),
            blocked: BlockedPops::default(),
            polled_revision: None,
            max_units: MAX_UNITS,
            had_conflict: false,
        }
    }

    /// Runs until `inbox` is closed. `on_idle` may close it. Each connection has at most one job, which bounds the queues.
    pub(super) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Queued>, on_idle: impl Fn()) {
        let (mut poll_at, mut last_round) = (Instant::now(), Instant::now());
        let mut trim = tokio::time::interval_at(Instant::now() + TRIM_INTERVAL, TRIM_INTERVAL);
        loop {
            tokio::select! {
                biased;
                _ = trim.tick() => {
                    let mut state = self.state.lock();
                    state.collections.clear();
                    state.watches.prune();
                    if last_round.elapsed() >= IDLE_TIMEOUT {
                        on_idle();
                    }
                }
                () = sleep_until(poll_at), if !self.blocked.is_empty() => {
                    let started = Instant::now();
                    self.poll_blocked().await;
                    // Polling takes at most a tenth of the time, however many lists there are.
                    poll_at = Instant::now() + POLL_INTERVAL.max(9 * started.elapsed()).min(20 * POLL_INTERVAL);
                }
                () = std::future::ready(()), if !self.queue.is_empty() => {}
                received = inbox.recv() => match received {
                    Some(queued) => self.queue.push_back(queued),
                    None => break,
                },
            }
            self.queue.extend(std::iter::from_fn(|| inbox.try_recv().ok()));
            self.drop_late_jobs();
            if let Some(first) = self.queue.front() {
                let mut work = self.app.begin_work(&first.job.principal);
                let result = work.run(pin!(self.round())).await;
                if let Err(failure) = result {
                    let counts = self.queue.iter().map(|queued| queued.job.units.len()).collect();
                    self.fail(counts, failure);
                }
                last_round = Instant::now();
            }
        }
        if let Some(sandboxes) = &self.state.lock().sandboxes {
            sandboxes.release(self.tenant.0.into());
        }
    }

    /// Fails the first unit of each job that has waited for the request timeout. A pop whose client has left must take no element.
    fn drop_late_jobs(&mut self) {
        while let Some(abandoned) = self
            .queue
            .iter()
            .position(Queued::is_abandoned)
            .and_then(|index| self.queue.remove(index))
        {
            abandoned.hand_back();
        }
        let timeout = Duration::from_millis(self.app.latest_view().settings().request_timeout_ms);
        while self.queue.front().is_some_and(|first| first.job.queued_at.elapsed() > timeout) {
            let detail = "the command timed out waiting for other commands, for memory or for conflicting REST writes; try again";
            self.fail(vec![1], Failure::new(Code::DeadlineExceeded, detail));
        }
    }

    /// Runs and commits one round. Fails if no unit could run. No job joins the queue meanwhile, so a barrier is later than every command.
    async fn round(&mut self) -> Result<(), Failure> {
        let only_reads = !self
            .queue
            .iter()
            .flat_map(|queued| &queued.job.units)
            .take(self.max_units)
            .any(Unit::may_write);
        if !only_reads && self.app.is_frozen(self.tenant) {
            tokio::time::sleep(app::HOLD_INTERVAL).await;
            return Ok(());
        }
        let mut is_confirmed = std::mem::take(&mut self.had_conflict) || only_reads;
        let mut point = match is_confirmed {
            true => self.barrier().await?,
            false => ReadPoint {
                view: self.app.latest_view(),
                now_ms: self.app.now_ms(),
                age: None,
            },
        };
        // At most three runs: on the latest view, behind a barrier, and at a recorded time.
        loop {
            let (round, write) = self.execute(point.clone()).await?;
            let write = match write {
                Ok(write) => write,
                Err(failure) => {
                    self.refuse(round, failure);
                    return Ok(());
                }
            };
            let is_checked = !write.operations.is_empty() && !round.overlay.has_scanned;
            if round.is_spoiled {
                let lacks_memory = round.units == 0;
                self.max_units = round.units.max(1);
                self.discard(round);
                if lacks_memory {
                    postpone_first(&mut self.queue);
                    tokio::time::sleep(MEMORY_RETRY_DELAY).await;
                }
                return Ok(());
            } else if !is_checked && !is_confirmed {
                let confirmed = self.barrier().await?;
                let is_same = confirmed.view.applied() == point.view.applied();
                (point, is_confirmed) = (confirmed, true);
                if is_same && !round.overlay.has_unrecorded_expiry {
                    return self.commit(round, write).await;
                }
            } else if !is_checked && round.overlay.has_unrecorded_expiry {
                point = self.app.recorded_point(point, self.app.deadline(None)?).await?;
            } else {
                return self.commit(round, write).await;
            }
            self.discard(round);
        }
    }

    async fn barrier(&self) -> Result<ReadPoint, Failure> {
        self.app.read_barrier(self.app.deadline(None)?).await
    }

    async fn execute(&mut self, point: ReadPoint) -> Result<(Round, Result<Write, Failure>), Failure> {
        self.app.check_not_moved(&point.view, self.tenant)?;
        let tenant = point.view.tenant_by_id(point.view.storage_id(self.tenant));
        let tenant = tenant.ok_or_else(|| app::refused(Refusal::TenantUnknown))?;
        let limits = &tenant.config.limits;
        let size = match self.app.is_contended() {
            true => SLICE_LIMIT,
            false => WorkLimit {
                rows: limits.max_batch_operations.min(1_024) as u32,
                bytes: limits.max_batch_size / 4,
            },
        };
        let slot = self.pools.threads.acquire(self.tenant, 1, self.app.deadline(None)?).await;
        let _slot = slot.map_err(|_| {
            Failure::new(
                Code::Overloaded,
                "the member is running the commands of too many tenants; try again",
            )
        })?;
        let deadline = self.app.deadline(None)?.into_std();
        let overlay = Overlay::new(point.view, tenant, point.now_ms, deadline, Arc::clone(&self.pools.memory));
        let (state, mut queue, max_units) = (Arc::clone(&self.state), std::mem::take(&mut self.queue), self.max_units);
        let task = tokio::task::spawn_blocking(scheduler::charged(move || {
            let mut round = Round::run(&mut state.lock(), &mut queue, overlay, max_units, size);
            let write = if round.is_spoiled {
                Ok(Write::new(round.overlay.tenant.id, Vec::new()))
            } else {
                round.overlay.plan()
            };
            (queue, round, write)
        }));
        let (queue, round, write) = task
            .await
            .map_err(|_| Failure::new(Code::Draining, "the member is shutting down"))?;
        self.queue = queue;
        Ok((round, write))
    }

    async fn commit(&mut self, round: Round, write: Write) -> Result<(), Failure> {
        let outcome = match write.operations.is_empty() {
            true => Ok(WriteOutcome::Applied {
                succeeded: true,
                results: Vec::new(),
            }),
            false => self.app.commit(&round.overlay.tenant, &write, None, self.app.deadline(None)?).await,
        };
        match outcome {
            Ok(WriteOutcome::Applied { results, .. }) => self.finish(round, &write, &results),
            Ok(WriteOutcome::Refused {
                refusal: Refusal::PreconditionFailed { .. },
                ..
            }) => {
                (self.had_conflict, self.max_units) = (true, round.units.div_ceil(2));
                if round.units == 1 {
                    // Other connections must not wait for a key that REST keeps writing.
                    postpone_first(&mut self.queue);
                }
                self.discard(round);
            }
            Ok(WriteOutcome::Refused { refusal, .. }) => self.refuse(round, overlay::plan::refused(refusal)),
            // The next round waits for the end of the freeze, or finds that the tenant has left.
            Err(failure) if app::is_moving(&failure.0) => {
                self.had_conflict = true;
                self.discard(round);
            }
            Err(failure) => self.refuse(round, failure),
        }
        Ok(())
    }

    /// Runs half of a refused round next, if some of its units may succeed without the others. Otherwise fails them all.
    fn refuse(&mut self, round: Round, failure: Failure) {
        let is_general = is_unknown(&failure.0) || matches!(failure.0.code, Code::NoLeader | Code::DeadlineExceeded | Code::Draining);
        if is_general || round.units == 1 {
            let counts = round.progress.iter().map(|progress| progress.outcomes.len()).collect();
            self.fail(counts, failure);
        } else {
            self.max_units = round.units / 2;
        }
        self.discard(round);
    }

    /// Fails this many units of each of the first jobs.
    fn fail(&mut self, counts: Vec<usize>, Failure(problem): Failure) {
        let mut for_reads = problem.clone();
        for_reads.outcome = None;
        let [for_writes, for_reads]: [Arc<Problem>; 2] = [problem.into(), for_reads.into()];
        for (mut queued, count) in self.queue.drain(..counts.len()).zip(counts) {
            for _ in 0..count {
                queued
                    .job
                    .finish_unit(|unit| Err(Arc::clone(if unit.may_write() { &for_writes } else { &for_reads })));
            }
            queued.hand_back();
        }
    }

    fn discard(&self, round: Round) {
        round.overlay.retain(&mut self.state.lock().collections, &[], &[]);
    }

    /// Makes a committed round visible.
    fn finish(&mut self, round: Round, write: &Write, results: &[OpOutcome]) {
        let Round {
            mut overlay,
            effects,
            progress,
            ..
        } = round;
        let mut state = self.state.lock();
        self.max_units = (2 * self.max_units).min(MAX_UNITS);
        for effect in effects {
            match effect {
                Effect::Publish(message, recipients) => recipients
                    .into_iter()
                    .for_each(|(topic, mailbox)| mailbox.deliver(topic, Arc::clone(&message))),
                Effect::LoadScript(script) => {
                    // A script that does not fit is like one that was evicted: EVALSHA fails with NOSCRIPT.
                    state
                        .scripts
                        .insert(script.sha.clone(), Arc::clone(&script), script.source.len() as u64);
                }
                Effect::FinishCursor(cursor) => state.cursors.demote(&cursor),
                Effect::FlushScripts => state.scripts.clear(),
            }
        }
        let memory = overlay.memory.take().map(Arc::new);
        for (
            mut queued,
            Progress {
                outcomes,
                database,
                watches,
                ..
            },
        ) in self.queue.drain(..progress.len()).zip(progress)
        {
            if outcomes.is_empty() {
                self.blocked.add(queued);
                continue;
            }
            let job = &mut queued.job;
            (job.database, job.watches, job.memory) = (database, watches, memory.clone());
            outcomes.into_iter().for_each(|outcome| job.finish_unit(|_| outcome));
            queued.hand_back();
        }
        overlay.written().for_each(|(key, _)| state.watches.record_write(key));
        if overlay.tenant.config.limits.evicts() {
            overlay
                .used()
                .for_each(|key| self.app.record_use(overlay.tenant.id, key, overlay.view.revision()));
        }
        if !self.blocked.is_empty() {
            self.blocked.wake(
                overlay.written().filter_map(|(key, length)| Some((key, length?))).collect(),
                &mut self.queue,
            );
        }
        overlay.retain(&mut state.collections, &write.operations, results);
    }

    async fn poll_blocked(&mut self) {
        self.blocked
            .expire(self.app.leader().own_term().is_none() || self.app.has_moved(self.tenant));
        let view = self.app.latest_view();
        let (tenant, revision) = (view.storage_id(self.tenant), view.revision());
        if self.polled_revision == Some(revision) {
            return;
        }
        let keys = self.blocked.keys();
        let length = move |key: String| match view.header(tenant, &key).ok()??.value {
            ValueLocation::List(list) => Some((key, list.count as usize)),
            _ => None,
        };
        let read = move || Ok(keys.into_iter().filter_map(length).collect::<Vec<_>>());
        // The next poll tries again, and a store error is reported when the pop runs again for its credential.
        let Ok(lists) = self.app.read_blocking(tenant, read).await else {
            return;
        };
        let has_woken = self
            .blocked
            .wake(lists.iter().map(|(key, length)| (key.as_str(), *length)).collect(), &mut self.queue);
        // A pop that was woken may fail, and leave its element to the next.
        self.polled_revision = (!has_woken).then_some(revision);
    }
}
