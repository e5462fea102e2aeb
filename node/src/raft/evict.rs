//! Room in full caches: the leader chooses what goes. In: what was read on this member, and a write that lacks room. Out: keys that the write may
//! remove. Absent: their removal, which is part of the write (`state`), and when a write asks (`app`).
//!
//! The other members tell the leader what was read there: with each question, and otherwise a few times a second. So a read that another member
//! has answered in the last moment may count late. A new leader begins with what it has seen itself.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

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
    peer::{Lane, RpcMethod},
    raft::lru::{EvictionPool, ReadEvent, VictimQuery},
    runtime,
    state::{Capacity, TenantId},
};

/// Between two calls that only tell the leader.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// Pools that are kept although no write waits for one: each has up to some hundred KiB.
const MAX_IDLE_POOLS: usize = 100;
/// Choices that are made at a time, for all tenants.
const MAX_CONCURRENT_CHOICES: usize = 4;

/// The pools of all caches, on the member that leads.
pub(crate) struct Evictor {
    core: Arc<Core>,
    pools: Mutex<HashMap<TenantId, Arc<tokio::sync::Mutex<EvictionPool>>>>,
    permits: Semaphore,
}

impl Evictor {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Evictor {
            core,
            pools: Mutex::default(),
            permits: Semaphore::new(MAX_CONCURRENT_CHOICES),
        }
    }

    /// Notes that a record of a cache was read in the state of this revision.
    pub(super) fn record_read(&self, tenant: TenantId, key: &str, revision: u64) {
        let report = !self.core.leadership.borrow().is_leader;
        self.core.recency.record(tenant, key, revision, report);
    }

    /// Records that may go for a write, as the leader says, whichever member that is.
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

    /// On the member that leads: the next records that go from a cache whose quota was lowered.
    pub(super) async fn victims_over_quota(&self, tenant: TenantId, deadline: Instant) -> Option<Vec<String>> {
        let (space, protected) = (Capacity::default(), Vec::new());
        self.choose(VictimQuery { tenant, space, protected }, deadline).await
    }

    /// What another member tells and asks. One that does not lead any more keeps what it is told.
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

    /// One choice at a time for a tenant: the next one knows what this one has given away.
    async fn choose(&self, query: VictimQuery, deadline: Instant) -> Option<Vec<String>> {
        let pool = self.pool(query.tenant);
        let mut pool = timeout_at(deadline, pool.lock_owned()).await.ok()?;
        let _permit = timeout_at(deadline, self.permits.acquire()).await.ok()?.ok()?;
        let core = Arc::clone(&self.core);
        let choice = runtime::blocking(move || pool.choose(&core.views.latest(), &core.recency, &query, Instant::now()));
        // A store that cannot be read is met again by the next that must read it.
        choice.await.ok()?.ok()
    }

    fn pool(&self, tenant: TenantId) -> Arc<tokio::sync::Mutex<EvictionPool>> {
        let mut pools = self.pools.lock().unwrap_or_else(PoisonError::into_inner);
        if pools.len() > MAX_IDLE_POOLS {
            pools.retain(|_, pool| Arc::strong_count(pool) > 1);
        }
        Arc::clone(pools.entry(tenant).or_default())
    }

    /// Tells the leader what was read here, and asks it. None when there is none that answers.
    async fn call_leader(&self, query: Option<VictimQuery>, deadline: Instant) -> Option<Vec<String>> {
        let core = &self.core;
        let leader = core.leadership.borrow().leader.filter(|leader| *leader != core.settings.id)?;
        let peer = core.address_of(leader)?;
        // A leader that is gone is not waited for until the request is over.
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

    /// Tells the leader now and then what was read here.
    pub(super) async fn report_reads(self: Arc<Self>) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            if self.core.recency.has_unreported() {
                // What is lost with a call is known here still, if this member is to lead.
                self.call_leader(None, Instant::now() + REPORT_INTERVAL).await;
            }
        }
    }
}
