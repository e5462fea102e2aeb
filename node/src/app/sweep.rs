//! Room for the writes of tenants at their quotas: their own expired records are swept, whatever else has expired, and what their range
//! deletes hide is removed before that.
//!
//! In: a tenant. Out: whether something was swept, and whether more is left. The search is made here, off the apply thread, because the
//! expired records of all tenants lie mixed; the log gets the keys alone. Absent: the deciding check of the quota (`state`), and the sweeps of
//! what no write waits for (`raft`).
//!
//! What it costs: one search and one log entry at a time for each tenant, however many of its writes wait; all of them take its outcome.
//! One search at a time on this member for all tenants together, in the order in which they came.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use super::{
    blocking::{ReadPools, acquire_slot, blocking, read_in_slot},
    failure,
};
use crate::{
    protocol::problem::Failure,
    raft::{self, Group},
    state::{Command, ExpiredKeys, Response, TenantId, View, WorkLimit},
};

/// Tenants that are remembered although none of their writes waits. A turn is some 100 bytes.
const MAX_IDLE_FLIGHTS: usize = 1_000;

/// What a sweep of one tenant's records has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SweepResult {
    /// Some were found; more may be left.
    Progress,
    /// None is left.
    NoneLeft,
    /// None was found among so many of other tenants; there may be some.
    Inconclusive,
}

/// The turns of all tenants.
pub(super) struct Sweeper {
    group: Group,
    pools: Arc<ReadPools>,
    flights: Mutex<HashMap<TenantId, Arc<SingleFlight>>>,
    searches: Semaphore,
}

/// One tenant's sweeps, one after the other.
#[derive(Default)]
struct SingleFlight {
    started: AtomicU64,
    /// What the last one that ended has done; none when it failed, or its caller has gone.
    last: tokio::sync::Mutex<Option<SweepResult>>,
}

impl Sweeper {
    pub(super) fn new(group: Group, pools: Arc<ReadPools>) -> Self {
        Sweeper {
            group,
            pools,
            flights: Mutex::default(),
            searches: Semaphore::new(1),
        }
    }

    /// Sweeps some of the tenant's expired records, or waits for another write of this tenant that does.
    pub(super) async fn sweep(&self, tenant: TenantId, deadline: Instant) -> Result<SweepResult, Failure> {
        let flight = self.flight(tenant);
        flight.run(deadline, self.sweep_step(tenant, deadline)).await
    }

    async fn sweep_step(&self, tenant: TenantId, deadline: Instant) -> Result<SweepResult, Failure> {
        let ExpiredKeys { keys, complete } = {
            // What was refused was refused by the newest state, so the search must see it.
            let point = self.group.read_barrier(deadline).await?;
            if point.view.hides_records(tenant) {
                return self.reap_step(tenant, point.view, deadline).await;
            }
            let slot = acquire_slot(&self.pools.points, tenant, deadline).await?;
            // Last, because all tenants share it: a tenant that waits for a place of its own holds up no other.
            let Ok(Ok(_search)) = timeout_at(deadline, self.searches.acquire()).await else {
                return Err(failure::sweep_incomplete());
            };
            read_in_slot(slot, deadline, move |_| point.view.expired_keys(tenant, point.now_ms).map(Some)).await?
        };
        if keys.is_empty() {
            return Ok(if complete {
                SweepResult::NoneLeft
            } else {
                SweepResult::Inconclusive
            });
        }
        let bytes = keys.iter().map(|key| key.len() as u64).sum();
        let sweep = Command::SweepTenant {
            tenant,
            keys,
            bytes: WorkLimit::STEP.bytes,
        };
        self.propose(sweep, bytes, deadline).await
    }

    /// Removes some of what the oldest range delete of the tenant hides.
    async fn reap_step(&self, tenant: TenantId, view: Arc<View>, deadline: Instant) -> Result<SweepResult, Failure> {
        let max_rows = WorkLimit::STEP.rows as usize;
        let hidden = blocking(&self.pools.scans, tenant, deadline, move || {
            view.hidden_keys(tenant, None, max_rows)
        })
        .await?;
        let Some(hidden) = hidden else { return Ok(SweepResult::Progress) };
        let bytes = hidden.bytes();
        self.propose(Command::reap_range(tenant, hidden), bytes, deadline).await
    }

    async fn propose(&self, command: Command, bytes: u64, deadline: Instant) -> Result<SweepResult, Failure> {
        match self
            .group
            .propose_with_cost(command, raft::ForwardCost::part(bytes), deadline)
            .await?
        {
            Response::Swept { .. } | Response::RangeDeleted(_) => Ok(SweepResult::Progress),
            other => Err(failure::unexpected_response(&other)),
        }
    }

    fn flight(&self, tenant: TenantId) -> Arc<SingleFlight> {
        let mut flights = self.flights.lock().unwrap_or_else(PoisonError::into_inner);
        if flights.len() > MAX_IDLE_FLIGHTS {
            flights.retain(|_, flight| Arc::strong_count(flight) > 1);
        }
        Arc::clone(flights.entry(tenant).or_default())
    }
}

impl SingleFlight {
    /// What `sweep` does, or another one that begins from now on.
    async fn run(&self, deadline: Instant, sweep: impl Future<Output = Result<SweepResult, Failure>>) -> Result<SweepResult, Failure> {
        let started_before = self.started.load(Ordering::Acquire);
        let Ok(mut last) = timeout_at(deadline, self.last.lock()).await else {
            return Err(failure::sweep_incomplete());
        };
        if self.started.load(Ordering::Acquire) > started_before
            && let Some(result) = *last
        {
            return Ok(result);
        }
        self.started.fetch_add(1, Ordering::Release);
        *last = None;
        let result = sweep.await?;
        *last = Some(result);
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Two hundred writers of one tenant at its quota make two sweeps: the one under way when they came, and one that they share.
    #[tokio::test(start_paused = true)]
    async fn waiting_writers_share_a_sweep() {
        let flight = Arc::new(SingleFlight::default());
        let sweeps = Arc::new(AtomicU64::new(0));
        let deadline = Instant::now() + Duration::from_secs(60);
        let spawn_sweep = |outcome: SweepResult| {
            let (flight, sweeps) = (Arc::clone(&flight), Arc::clone(&sweeps));
            tokio::spawn(async move {
                let sweep = async {
                    sweeps.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    Ok(outcome)
                };
                flight.run(deadline, sweep).await.ok()
            })
        };
        let first = spawn_sweep(SweepResult::Progress);
        tokio::time::sleep(Duration::from_millis(10)).await;
        let rest: Vec<_> = (0..200).map(|_| spawn_sweep(SweepResult::NoneLeft)).collect();
        assert_eq!(first.await.unwrap(), Some(SweepResult::Progress));
        for task in rest {
            let result = task.await.unwrap();
            assert_eq!(
                result,
                Some(SweepResult::NoneLeft),
                "one that began before it came is not the answer"
            );
        }
        assert_eq!(sweeps.load(Ordering::Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_sweep_leaves_no_result() {
        let flight = SingleFlight::default();
        let deadline = Instant::now() + Duration::from_secs(60);
        let pending = flight.run(deadline, std::future::pending());
        assert!(tokio::time::timeout(Duration::from_millis(10), pending).await.is_err());
        assert_eq!(
            flight.run(deadline, async { Ok(SweepResult::Progress) }).await.ok(),
            Some(SweepResult::Progress)
        );
    }
}
