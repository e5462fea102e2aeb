//! On-demand sweeps that free quota for a tenant's writes. Records hidden by its range deletes are removed first, then its expired records.
//! Background sweeps are in `raft`.
//!
//! The search runs here, off the apply thread, because the expired records of all tenants are interleaved. Only the keys go into the log.
//!
//! Each tenant has at most one search and one log entry in flight, and all of its waiting writes share the result. A member runs one search
//! at a time across all tenants, in arrival order.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use super::reap::reap;
use crate::{
    app::{
        blocking::{ReadPools, acquire_slot, blocking, read_in_slot},
        failure,
    },
    locked::Locked,
    protocol::problem::Failure,
    raft::{self, Group},
    state::{Command, ExpiredKeys, Response, TenantId, View, WorkLimit},
};

/// Number of per-tenant entries above which idle ones are dropped. Each takes about 100 bytes.
const MAX_IDLE_FLIGHTS: usize = 1_000;

/// Time over which the slices of one step may be spread.
const REAP_STEP_TIME: std::time::Duration = std::time::Duration::from_millis(100);

/// The result of one sweep of a tenant's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::app) enum SweepResult {
    /// Records were removed, and more may remain.
    Progress,
    /// No expired record remains.
    NoneLeft,
    /// The search hit its limit among other tenants' records. The tenant may still have expired ones.
    Inconclusive,
}

/// Runs on-demand sweeps for all tenants.
pub(in crate::app) struct Sweeper {
    group: Group,
    pools: Arc<ReadPools>,
    flights: Locked<HashMap<TenantId, Arc<SingleFlight>>>,
    searches: Semaphore,
}

/// Serialises one tenant's sweeps and shares their results.
#[derive(Default)]
struct SingleFlight {
    started: AtomicU64,
    /// The result of the last finished sweep, or `None` if it failed or was cancelled.
    last: tokio::sync::Mutex<Option<SweepResult>>,
}

impl Sweeper {
    pub(in crate::app) fn new(group: Group, pools: Arc<ReadPools>) -> Self {
        Sweeper {
            group,
            pools,
            flights: Locked::default(),
            searches: Semaphore::new(1),
        }
    }

    /// Sweeps some of the tenant's expired records, or shares the result of a concurrent sweep.
    pub(in crate::app) async fn sweep(&self, tenant: TenantId, deadline: Instant) -> Result<SweepResult, Failure> {
        let flight = self.flight(tenant);
        flight.run(deadline, self.sweep_step(tenant, deadline)).await
    }

    async fn sweep_step(&self, tenant: TenantId, deadline: Instant) -> Result<SweepResult, Failure> {
        let ExpiredKeys { keys, complete } = {
            // The write was rejected by the latest state, so the search must see that state.
            let point = self.group.read_barrier(deadline).await?;
            if point.view.is_locked(tenant) {
                return Ok(SweepResult::Inconclusive);
            }
            if point.view.hides_records(tenant) {
                return self.reap_step(tenant, point.view, deadline).await;
            }
            let slot = acquire_slot(&self.pools.points, tenant, deadline).await?;
            // Acquire the shared permit last, so that a tenant waiting for its own slot does not block others.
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
        Self::progress(
            self.group
                .propose_with_cost(sweep, raft::ForwardCost::part(bytes), deadline)
                .await?,
        )
    }

    /// Removes some of the records that the tenant's oldest range delete hides.
    async fn reap_step(&self, tenant: TenantId, view: Arc<View>, deadline: Instant) -> Result<SweepResult, Failure> {
        let max_rows = WorkLimit::STEP.rows as usize;
        let hidden = blocking(&self.pools.scans, tenant, deadline, move || {
            view.hidden_keys(tenant, None, max_rows)
        })
        .await?;
        let Some(hidden) = hidden else { return Ok(SweepResult::Progress) };
        // The write may need many such steps before its deadline.
        let finish_by = Instant::now() + REAP_STEP_TIME;
        Self::progress(reap(&self.group, tenant, hidden, None, finish_by, deadline).await?)
    }

    fn progress(response: Response) -> Result<SweepResult, Failure> {
        match response {
            Response::Swept { .. } | Response::RangeDeleted(_) => Ok(SweepResult::Progress),
            other => Err(failure::unexpected_response(&other)),
        }
    }

    fn flight(&self, tenant: TenantId) -> Arc<SingleFlight> {
        let mut flights = self.flights.lock();
        if flights.len() > MAX_IDLE_FLIGHTS {
            flights.retain(|_, flight| Arc::strong_count(flight) > 1);
        }
        Arc::clone(flights.entry(tenant).or_default())
    }
}

impl SingleFlight {
    /// Runs `sweep`, or returns the result of another sweep that started after this call.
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

    /// 200 writers of a tenant at its quota cause two sweeps: the one in progress when they arrive, and one that they share.
    #[tokio::test(start_paused = true)]
    async fn waiting_writers_share_a_sweep() {
        let flight = Arc::new(SingleFlight::default());
        let sweeps = Arc::new(AtomicU64::new(0));
        let deadline = Instant::now() + Duration::from_secs(60);
        let spawn_sweep = |outcome: SweepResult| {
            let flight = Arc::clone(&flight);
            let sweeps = Arc::clone(&sweeps);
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
                "a sweep that started before the call must not be shared"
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
