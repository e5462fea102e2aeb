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
    engine::encoding::{Body, EvictAnswer, EvictCall},
    error::ReadError,
    read::point::check_reads,
};
use crate::{
    peer::{Lane, Method},
    raft::lru::{Pool, Read, Wanted},
    runtime,
    state::{Room, TenantId},
};

/// Between two calls that only tell the leader.
const PAUSE: Duration = Duration::from_millis(250);
/// Pools that are kept although no write waits for one: each has up to some hundred KiB.
const IDLE_POOLS: usize = 100;
/// Choices that are made at a time, for all tenants.
const CHOICES: usize = 4;

/// The pools of all caches, on the member that leads.
pub(crate) struct Evictions {
    core: Arc<Core>,
    pools: Mutex<HashMap<TenantId, Arc<tokio::sync::Mutex<Pool>>>>,
    choices: Semaphore,
}

impl Evictions {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Evictions {
            core,
            pools: Mutex::default(),
            choices: Semaphore::new(CHOICES),
        }
    }

    /// Notes that a record of a cache was read in the state of this revision.
    pub(super) fn read(&self, tenant: TenantId, key: &str, revision: u64) {
        let tell = !self.core.leadership.borrow().own;
        self.core.recency.read(tenant, key, revision, tell);
    }

    /// Records that may go for a write, as the leader says, whichever member that is.
    pub(super) async fn ask(&self, wanted: Wanted, deadline: Instant) -> Result<Vec<String>, ReadError> {
        let mut leadership = self.core.leadership.subscribe();
        loop {
            check_reads(&self.core)?;
            let known = *leadership.borrow_and_update();
            let chosen = if known.own {
                self.choose(wanted.clone(), deadline).await
            } else {
                self.call(Some(wanted.clone()), deadline).await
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
    pub(super) async fn surplus(&self, tenant: TenantId, deadline: Instant) -> Option<Vec<String>> {
        let (room, own) = (Room::default(), Vec::new());
        self.choose(Wanted { tenant, room, own }, deadline).await
    }

    /// What another member tells and asks. One that does not lead any more keeps what it is told.
    pub(super) async fn answer(&self, call: EvictCall) -> EvictAnswer {
        let deadline = Instant::now() + Duration::from_millis(call.patience_ms.into());
        let (reads, wanted) = call.parts();
        for Read { tenant, key, revision } in reads {
            self.core.recency.read(tenant, &key, revision, false);
        }
        let keys = match wanted {
            Some(wanted) if self.core.leadership.borrow().own => self.choose(wanted, deadline).await,
            _ => None,
        };
        EvictAnswer {
            leads: keys.is_some(),
            keys: keys.unwrap_or_default(),
        }
    }

    /// One choice at a time for a tenant: the next one knows what this one has given away.
    async fn choose(&self, wanted: Wanted, deadline: Instant) -> Option<Vec<String>> {
        let pool = self.pool(wanted.tenant);
        let mut pool = timeout_at(deadline, pool.lock_owned()).await.ok()?;
        let _place = timeout_at(deadline, self.choices.acquire()).await.ok()?.ok()?;
        let core = Arc::clone(&self.core);
        let choice = runtime::blocking(move || pool.choose(&core.views.latest(), &core.recency, &wanted, Instant::now()));
        // A store that cannot be read is met again by the next that must read it.
        choice.await.ok()?.ok()
    }

    fn pool(&self, tenant: TenantId) -> Arc<tokio::sync::Mutex<Pool>> {
        let mut pools = self.pools.lock().unwrap_or_else(PoisonError::into_inner);
        if pools.len() > IDLE_POOLS {
            pools.retain(|_, pool| Arc::strong_count(pool) > 1);
        }
        Arc::clone(pools.entry(tenant).or_default())
    }

    /// Tells the leader what was read here, and asks it. None when there is none that answers.
    async fn call(&self, wanted: Option<Wanted>, deadline: Instant) -> Option<Vec<String>> {
        let core = &self.core;
        let leader = core.leadership.borrow().leader.filter(|leader| *leader != core.settings.id)?;
        let peer = core.address_of(leader)?;
        // A leader that is gone is not waited for until the request is over.
        let deadline = deadline.min(Instant::now() + core.settings.grace());
        let patience = deadline.saturating_duration_since(Instant::now());
        let call = EvictCall::new(
            u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
            core.recency.untold(),
            wanted,
        );
        let answer = core
            .transport
            .call(&peer, Lane::Calls, Method::Evict, call.encode(), deadline)
            .await;
        let EvictAnswer { keys, leads } = EvictAnswer::decode(answer.ok()?).ok()?;
        leads.then_some(keys)
    }

    /// Tells the leader now and then what was read here.
    pub(super) async fn tell(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PAUSE).await;
            if self.core.recency.has_untold() {
                // What is lost with a call is known here still, if this member is to lead.
                self.call(None, Instant::now() + PAUSE).await;
            }
        }
    }
}
