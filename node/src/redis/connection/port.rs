//! The state that the connections of the Redis port share, and the executors of their tenants.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kvfleet_api::{Code, access::TlsMode};
use kvfleet_node_core::{
    app::{Principal, is_moving},
    config::Config,
    ingress::DataPort,
    limits::fair_share::SharePool,
    telemetry::metrics::Observation,
};
use kvfleet_node_state::{resources::memory::MemoryBudget, state::TenantId};
use kvfleet_redis::reply::Reply;
use kvfleet_sync::locked::Locked;
use tokio::sync::{mpsc, watch};

use crate::{
    lua::Sandboxes,
    redis::{
        executor::{
            cursors::Cursors,
            info::ServerInfo,
            shared::TenantShared,
            state::{RoundPools, TenantState},
            task::Executor,
        },
        job::Queued,
        outcome::{Outcome, error_reply, exact_error},
        retained::{Retained, USUAL_ENTRIES},
        scripting::scripts::Scripts,
    },
};

/// Limit on the rounds that run at once, and on the reads. Most of their threads wait for the disk or for a script.
const MAX_RUNNING_ROUNDS: u64 = 32;
/// Interval at which each executor's tenant is looked up, to notice its deletion.
const TENANT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct RedisPort {
    pub(super) data: Arc<DataPort>,
    sandboxes: Option<Arc<Sandboxes>>,
    page_above: Option<u64>,
    worker_keys: Arc<[String]>,
    rounds: RoundPools,
    /// The memory of commands that are read or parsed ahead.
    pub(super) pipelines: Arc<SharePool>,
    /// The memory of the tables of client tracking.
    pub(super) tracked_keys: Arc<SharePool>,
    /// The memory of unsent invalidations. It is separate, because a table keeps all the memory that it gets.
    pub(super) invalidations: Arc<SharePool>,
    values: Arc<SharePool>,
    scripts: Arc<SharePool>,
    cursors: Arc<SharePool>,
    /// By permanent id.
    tenants: Locked<HashMap<TenantId, Arc<TenantHandle>>>,
}

/// A connection's access to its tenant's executor.
pub(super) struct TenantHandle {
    pub(super) jobs: mpsc::UnboundedSender<Queued>,
    pub(super) state: Arc<TenantState>,
    pub(super) shared: Arc<TenantShared>,
    /// Closed when the tenant has left the shard.
    present: watch::Receiver<()>,
}

impl TenantHandle {
    /// Resolves when the tenant has left the shard.
    pub(super) fn moved(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut present = self.present.clone();
        async move { while present.changed().await.is_ok() {} }
    }
}

/// The way that a connection has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    PlainClient,
    TlsClient,
    OtherShard,
    Follower,
}

impl Origin {
    pub(super) fn is_member(self) -> bool {
        matches!(self, Origin::OtherShard | Origin::Follower)
    }
}

impl RedisPort {
    pub(super) fn new(data: Arc<DataPort>, config: &Config) -> Arc<Self> {
        Arc::new(RedisPort {
            data,
            sandboxes: config.redis_scripts.then(Arc::default),
            page_above: config.redis_page_above,
            worker_keys: config.redis_worker_keys.as_slice().into(),
            rounds: RoundPools {
                threads: SharePool::new(MAX_RUNNING_ROUNDS),
                readers: SharePool::new(MAX_RUNNING_ROUNDS),
                events: SharePool::budgeted(|budget| budget.requests / 4),
                memory: SharePool::budgeted(MemoryBudget::redis_rounds),
            },
            pipelines: SharePool::budgeted(|budget| budget.requests / 4),
            tracked_keys: SharePool::budgeted(|budget| budget.requests / 4),
            invalidations: SharePool::budgeted(|budget| budget.requests / 16),
            values: SharePool::budgeted(|budget| budget.requests / 4),
            scripts: SharePool::budgeted(|budget| budget.requests / 16),
            cursors: SharePool::budgeted(|budget| budget.requests / 32),
            tenants: Locked::default(),
        })
    }

    /// Returns the tenant's executor, which is started if necessary.
    pub(super) fn tenant(self: &Arc<Self>, tenant: TenantId) -> Arc<TenantHandle> {
        Arc::clone(self.tenants.lock().entry(tenant).or_insert_with(|| self.start_executor(tenant)))
    }

    fn start_executor(self: &Arc<Self>, tenant: TenantId) -> Arc<TenantHandle> {
        let (jobs, inbox) = mpsc::unbounded_channel();
        let shared = Arc::<TenantShared>::default();
        let port = Arc::downgrade(self);
        let state = Arc::new(TenantState {
            app: self.data.app.clone(),
            tenant,
            pools: self.rounds.clone(),
            sandboxes: self.sandboxes.clone(),
            page_above: self.page_above,
            worker_keys: Arc::clone(&self.worker_keys),
            queues: Locked::default(),
            shared: Arc::clone(&shared),
            values: Locked::new(Retained::new(&self.values, tenant, USUAL_ENTRIES)),
            cursors: Locked::new(Cursors::new(&self.cursors, tenant)),
            scripts: Locked::new(Scripts::new(&self.scripts, tenant)),
            info: Locked::new(ServerInfo::new()),
            last_clock_us: 0.into(),
            watches: Locked::default(),
        });

        // If only the map holds the handle, no connection uses the executor.
        let remove_if_unused = move || {
            let Some(port) = port.upgrade() else { return };
            let mut tenants = port.tenants.lock();
            if tenants.get(&tenant).is_some_and(|handle| Arc::strong_count(handle) == 1) {
                tenants.remove(&tenant);
            }
        };
        tokio::spawn(Executor::new(Arc::clone(&state)).run(inbox, remove_if_unused.clone()));

        // This task ends the executor soon after its tenant and its last connection. It also ends when the handle is dropped.
        let app = self.data.app.clone();
        let handle = jobs.downgrade();
        tokio::spawn(async move {
            while handle.strong_count() > 0 {
                if !app.serves(tenant) {
                    remove_if_unused();
                }
                tokio::time::sleep(TENANT_CHECK_INTERVAL).await;
            }
        });

        // This task closes `present` when the tenant has left the shard. It also ends when the handle is dropped.
        let app = self.data.app.clone();
        let (presence, present) = watch::channel(());
        tokio::spawn(async move {
            tokio::select! {
                () = app.moved(tenant) => {}
                () = presence.closed() => {}
            }
        });

        Arc::new(TenantHandle {
            jobs,
            state,
            shared,
            present,
        })
    }

    pub(super) fn lacks_tls(&self, origin: Origin) -> bool {
        origin == Origin::PlainClient && self.data.auth.tls_mode() == TlsMode::Required
    }

    /// Like [`RedisPort::observe`]. Successive successes of one command are counted together.
    pub(super) fn observe_all(&self, principal: &Principal, finished: Vec<(&'static str, Outcome)>, elapsed: Duration) -> Vec<Reply> {
        let is_success = |outcome: &Outcome| !matches!(outcome, Err(_) | Ok(Reply::Error(_)));
        let mut replies = Vec::with_capacity(finished.len());
        let mut finished = finished.into_iter().peekable();
        while let Some((method, outcome)) = finished.next() {
            if !is_success(&outcome) {
                replies.push(self.observe(Some(principal), method, outcome, elapsed));
                continue;
            }
            let first = replies.len();
            replies.extend(outcome);
            while let Some((_, outcome)) = finished.next_if(|(name, outcome)| *name == method && is_success(outcome)) {
                replies.extend(outcome);
            }
            let observation = Observation {
                route: "redis",
                method,
                status: 200,
                code: None,
                elapsed,
            };
            self.data.metrics.observe_many(observation, (replies.len() - first) as u64);
            (first..replies.len()).for_each(|_| self.data.metrics.tenants().observe(observation, || Some(principal.claimed_name())));
        }
        replies
    }

    /// Counts and logs a finished command, and returns its reply.
    pub(super) fn observe(&self, principal: Option<&Principal>, method: &'static str, outcome: Outcome, elapsed: Duration) -> Reply {
        let metrics = &self.data.metrics;
        let tenant = principal.map(Principal::claimed_name);
        let (status, code) = match &outcome {
            Ok(Reply::Error(_)) => (400, Some(Code::InvalidParameter)),
            Ok(_) => (200, None),
            Err(problem) => (problem.status, Some(problem.code)),
        };
        let observation = Observation {
            route: "redis",
            method,
            status,
            code,
            elapsed,
        };
        metrics.observe(observation);
        let is_served = || status != 401 && !outcome.as_ref().is_err_and(|problem| is_moving(problem));
        metrics.tenants().observe(observation, || tenant.filter(|_| is_served()));
        outcome.unwrap_or_else(|problem| {
            let code = problem.code.as_str();
            let route = observation.route;
            let sampled = metrics.sample_log(problem.code);
            let caller = sampled.and(principal).and_then(|principal| self.data.app.caller_name(principal));
            // Many libraries hide the error of a large batch, and retry forever.
            let is_hidden = problem.code == Code::BatchTooLarge;
            let detail = (is_hidden || exact_error(&problem).is_some()).then_some(problem.detail.as_str());
            match sampled {
                Some(left_out) if status >= 500 => {
                    tracing::warn!(tenant, caller, code, method, route, status, left_out, detail, "request failed");
                }
                Some(left_out) if is_hidden => {
                    tracing::warn!(tenant, caller, code, method, route, status, left_out, detail, "request refused");
                }
                Some(left_out) => tracing::info!(tenant, caller, code, method, route, status, left_out, detail, "request refused"),
                None => {}
            }
            error_reply(&problem)
        })
    }
}
