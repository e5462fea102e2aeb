//! Starts the full copies and the own increments that a shard's tenants need. A tenant has at most one job of each kind.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{full, own, session::Session};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Periodic copies enter the queues a few at a time, so that a new tenant's first copy does not wait for all of them.
const MAX_PERIODIC_FULLS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Full(u32),
    OwnIncrement(u32),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum JobState {
    Running,
    RunningPeriodic,
    /// The job has ended, and must not start again before this time.
    Paused(Instant),
}

pub(super) async fn run(session: Arc<Session>) {
    let mut tasks = JoinSet::new();
    let mut jobs = BTreeMap::new();
    loop {
        let now = Instant::now();
        jobs.retain(|_, state| !matches!(*state, JobState::Paused(until) if until <= now));
        for (job, state) in due(&session, &jobs) {
            jobs.insert(job, state);
            tasks.spawn(execute(Arc::clone(&session), job));
        }
        if tasks.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else if let Ok(Some(Ok((job, delay)))) = timeout(POLL_INTERVAL, tasks.join_next()).await {
            jobs.insert(job, JobState::Paused(Instant::now() + delay));
        }
    }
}

fn due(session: &Session, jobs: &BTreeMap<Job, JobState>) -> Vec<(Job, JobState)> {
    let progress = session.progress();
    if !progress.is_healthy {
        return Vec::new();
    }

    let due_before = session.context.full_due_before();
    let mut urgent = Vec::new();
    let mut periodic = Vec::new();
    for (id, tenant) in &progress.tenants {
        if tenant.needs_own_increments() {
            urgent.push(Job::OwnIncrement(*id));
        }
        match tenant.last_full() {
            None => urgent.push(Job::Full(*id)),
            Some(completed) if completed < due_before => periodic.push((completed, Job::Full(*id))),
            Some(_) => {}
        }
    }
    urgent.retain(|job| !jobs.contains_key(job));
    periodic.retain(|(_, job)| !jobs.contains_key(job));
    periodic.sort_unstable();
    let running = jobs.values().filter(|state| **state == JobState::RunningPeriodic).count();
    let periodic = periodic.into_iter().take(MAX_PERIODIC_FULLS.saturating_sub(running));
    let urgent = urgent.into_iter().map(|job| (job, JobState::Running));
    urgent.chain(periodic.map(|(_, job)| (job, JobState::RunningPeriodic))).collect()
}

/// Returns the delay before the job may start again.
async fn execute(session: Arc<Session>, job: Job) -> (Job, Duration) {
    let delay = match job {
        Job::Full(id) => {
            let result = Box::pin(full::copy(&session, id)).await;
            if result == Ok(false) {
                return (job, session.context.retry_delay());
            }
            session.with_tenant(id, |tenant| {
                let task = format_args!("the full copy of the tenant {}", tenant.key.name);
                tenant.full_problem.record(task, &result);
                result.map_or_else(|_| tenant.full_problem.retry_delay(), |_| Duration::ZERO)
            })
        }
        Job::OwnIncrement(id) => {
            let result = Box::pin(own::copy(&session, id)).await;
            session.with_tenant(id, |tenant| {
                let task = format_args!("the backup of the tenant {}", tenant.key.name);
                tenant.increment_problem.record(task, &result);
                result.unwrap_or_else(|_| session.context.retry_delay())
            })
        }
    };
    (job, delay.unwrap_or_default())
}
