//! Chooses the records to evict from a full cache. The leader chooses, and the write that needs the space removes them.
//!
//! Followers report their reads to the leader with each request for victims, and otherwise a few times a second, so a very recent read on a
//! follower may be counted late. A new leader starts with only the reads that it has observed itself.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use super::{
    core::{Core, leader::wait_for_change},
    engine::encoding::{EvictRequest, EvictResponse, RpcBody},
    error::ReadError,
    read::point::check_reads,
};
use crate::{
    locked::Locked,
    peer::{Lane, RpcMethod},
    raft::lru::{EvictionPool, ReadEvent, VictimQuery},
    runtime,
    state::{Capacity, TenantId},
};

/// Interval between requests that only report reads.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// Idle pools are dropped above this count. Each holds up to a few hundred KiB.
const MAX_IDLE_POOLS: usize = 100;
/// Limit across all tenants.
const MAX_CONCURRENT_CHOICES: usize = 4;

/// The eviction pools of all caches. Only the leader uses them.
pub(crate) struct Evictor {
    core: Arc<Core>,
    pools: Locked<HashMap<TenantId, Arc<tokio::sync::Mutex<EvictionPool>>>>,
    permits: Semaphore,
}

impl Evictor {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Evictor {
            core,
            pools: Locked::default(),
            permits: Semaphore::new(MAX_CONCURRENT_CHOICES),
        }
    }

    /// Records a read of a cache key at `revision`.
    pub(super) fn record_read(&self, tenant: TenantId, key: &str, revision: u64) {
        let report = !self.core.leadership.borrow().is_leader;
        self.core.recency.record(tenant, key, revision, report);
    }

    /// Returns the keys that a write may evict, as chosen by the leader.
    pub(super) async fn victims(&self, query: VictimQuery, deadline: Instant) -> Result<Vec<String>, ReadError> {
        let mut leadership = self.core.leadership.subscribe();
        loop {
            check_reads(&self.core)?;
            let current = *leadership.borrow_and_update();
            let chosen = if current.is_leader {
                self.choose(query.clone(), deadline).await
            } else {
                self.call_leader(Some(query.clone()), deadline).await
            };
            if let Some(keys) = chosen {
                return Ok(keys);
            }
            if !wait_for_change(&mut leadership, deadline).await {
                return Err(ReadError::NoLeader);
            }
        }
    }

    /// On the leader: returns the next keys to evict from a cache whose quota was lowered.
    pub(super) async fn victims_over_quota(&self, tenant: TenantId, deadline: Instant) -> Option<Vec<String>> {
        let space = Capacity::default();
        let protected = Vec::new();
        self.choose(VictimQuery { tenant, space, protected }, deadline).await
    }

    /// Handles a request from another member. Reported reads are recorded even if this member is not the leader.
    pub(super) async fn serve(&self, request: EvictRequest) -> EvictResponse {
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.into());
        let (reads, query) = request.into_parts();
        for ReadEvent { tenant, key, revision } in reads {
            self.core.recency.record(tenant, &key, revision, false);
        }
        let keys = match query {
            Some(query) if self.core.leadership.borrow().is_leader => self.choose(query, deadline).await,
            _ => None,
        };
        EvictResponse {
            is_leader: keys.is_some(),
            keys: keys.unwrap_or_default(),
        }
    }

    /// Choices are serialized per tenant, so that each one sees the reservations of the previous one.
    async fn choose(&self, query: VictimQuery, deadline: Instant) -> Option<Vec<String>> {
        let pool = self.pool(query.tenant);
        let mut pool = timeout_at(deadline, pool.lock_owned()).await.ok()?;
        let _permit = timeout_at(deadline, self.permits.acquire()).await.ok()?.ok()?;
        let core = Arc::clone(&self.core);
        let choice = runtime::blocking(move || pool.choose(&core.views.latest(), &core.recency, &query, Instant::now()));
        // A store error is reported by the next operation that depends on the read.
        choice.await.ok()?.ok()
    }

    fn pool(&self, tenant: TenantId) -> Arc<tokio::sync::Mutex<EvictionPool>> {
        let mut pools = self.pools.lock();
        if pools.len() > MAX_IDLE_POOLS {
            pools.retain(|_, pool| Arc::strong_count(pool) > 1);
        }
        Arc::clone(pools.entry(tenant).or_default())
    }

    /// Reports local reads to the leader and optionally requests victims. Returns `None` if no leader responds.
    async fn call_leader(&self, query: Option<VictimQuery>, deadline: Instant) -> Option<Vec<String>> {
        let core = &self.core;
        let leader = core.leadership.borrow().leader.filter(|leader| *leader != core.settings.id)?;
        let peer = core.address_of(leader)?;
        // Do not spend the whole request deadline on a leader that is down.
        let deadline = deadline.min(Instant::now() + core.settings.grace());
        let timeout = deadline.saturating_duration_since(Instant::now());
        let request = EvictRequest::new(
            u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            core.recency.take_unreported(),
            query,
        );
        let response = core
            .transport
            .call(&peer, Lane::Calls, RpcMethod::Evict, request.encode(), deadline)
            .await;
        let EvictResponse { keys, is_leader } = EvictResponse::decode(response.ok()?).ok()?;
        is_leader.then_some(keys)
    }

    /// Periodically reports local reads to the leader.
    pub(super) async fn report_reads(self: Arc<Self>) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            if self.core.recency.has_unreported() {
                // If the report is lost, the reads are still recorded here in case this member becomes the leader.
                self.call_leader(None, Instant::now() + REPORT_INTERVAL).await;
            }
        }
    }
}
