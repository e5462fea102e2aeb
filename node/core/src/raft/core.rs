//! State shared by all components of a member: settings, openraft, the log, the transport, views, leadership and failure status.

pub(super) mod commit_gate;
pub(super) mod data_faults;
pub(super) mod follower_lease;
pub(super) mod leader;
pub(super) mod rate_limit;
mod silence;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use openraft::{RaftMetrics, async_runtime::watch::WatchReceiver as _};
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinHandle},
    time::Instant,
};

use self::{commit_gate::CommitGate, data_faults::DataFaults, follower_lease::FollowerLease, leader::Leadership, silence::SilenceCounter};
use super::{
    engine::{state_machine::StateMachine, types::Types},
    settings::GroupSettings,
};
use crate::{
    limits::{rate::RateLimiter, scheduler::Scheduler},
    locked::Locked,
    log::Wal,
    peer::{PeerAddress, Transport},
    prefetch::Prefetcher,
    raft::lru::ReadRecency,
    runtime::latency::LatencyHistogram,
    state::Views,
};

pub(super) type Raft = openraft::Raft<Types, StateMachine>;

pub(crate) struct Core {
    pub(super) settings: GroupSettings,
    pub(super) raft: Raft,
    pub(super) wal: Wal,
    pub(super) transport: Transport,
    pub(super) views: Views,
    pub(super) prefetcher: Arc<Prefetcher>,
    pub(super) commits: CommitGate,
    pub(super) rates: RateLimiter,
    pub(super) scheduler: Scheduler,
    pub(super) recency: ReadRecency,
    pub(super) faults: Arc<DataFaults>,
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) failure: watch::Sender<Option<String>>,
    pub(super) removed: watch::Sender<bool>,
    pub(super) silence: SilenceCounter,
    pub(super) follower_lease: FollowerLease,
    pub(super) commit_latency: Arc<LatencyHistogram>,
    pub(super) read_barrier_latency: LatencyHistogram,
    draining: AtomicBool,
    recovered: AtomicBool,
    leader_contact: Locked<Option<Instant>>,
    tasks: Locked<Vec<AbortHandle>>,
}

impl Core {
    pub(super) fn new(
        settings: GroupSettings,
        raft: Raft,
        wal: Wal,
        transport: Transport,
        commits: CommitGate,
        faults: Arc<DataFaults>,
        prefetcher: Arc<Prefetcher>,
    ) -> Self {
        Core {
            silence: SilenceCounter::new(&settings),
            follower_lease: FollowerLease::default(),
            settings,
            raft,
            wal,
            transport,
            views: commits.views().clone(),
            prefetcher,
            commits,
            rates: RateLimiter::new(),
            scheduler: Scheduler::for_this_process(),
            recency: ReadRecency::default(),
            faults,
            leadership: watch::Sender::new(Leadership::NONE),
            failure: watch::Sender::new(None),
            removed: watch::Sender::new(false),
            commit_latency: Arc::default(),
            read_barrier_latency: LatencyHistogram::default(),
            draining: AtomicBool::new(false),
            recovered: AtomicBool::new(false),
            leader_contact: Locked::new(None),
            tasks: Locked::default(),
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Returns whether the member was already draining.
    pub(super) fn start_draining(&self) -> bool {
        self.draining.swap(true, Ordering::AcqRel)
    }

    pub(super) fn is_removed(&self) -> bool {
        *self.removed.borrow()
    }

    pub(super) fn is_recovered(&self) -> bool {
        self.recovered.load(Ordering::Acquire)
    }

    /// Registers tasks to be aborted when the group shuts down.
    pub(super) fn track_tasks(&self, handles: impl IntoIterator<Item = JoinHandle<()>>) {
        let mut tasks = self.tasks.lock();
        tasks.retain(|task| !task.is_finished());
        tasks.extend(handles.into_iter().map(|task| task.abort_handle()));
    }

    pub(super) fn abort_tasks(&self) {
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }

    pub(super) fn leader_contact(&self) -> Option<Instant> {
        *self.leader_contact.lock()
    }

    pub(super) fn record_leader_contact(&self) {
        *self.leader_contact.lock() = Some(Instant::now());
    }

    pub(super) fn publish_leadership(&self, leadership: Leadership) {
        self.leadership.send_if_modified(|current| {
            let changed = *current != leadership;
            *current = leadership;
            changed
        });
    }

    /// Marks this member as failed. Only the first reason is kept.
    pub(super) fn fail(&self, reason: String) {
        self.failure.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                tracing::error!(reason, "this member cannot continue");
                *current = Some(reason);
            }
            first
        });
    }

    /// Fails the member once its data is found to be damaged, because its responses cannot be trusted.
    pub(super) async fn fail_on_damage(self: Arc<Self>) {
        let mut damage = self.faults.watch_damage();
        if let Ok(reason) = damage.wait_for(Option::is_some).await {
            self.fail(format!(
                "the data of this member is damaged: {}",
                reason.as_deref().unwrap_or_default()
            ));
        }
    }

    pub(super) fn address_of(&self, member: u64) -> Option<PeerAddress> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.get_node(&member).map(|node| node.peer_address(member))
    }

    /// All other members, according to the log.
    pub(super) fn peers(&self) -> Vec<PeerAddress> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let peers = metrics.membership_config.nodes().filter(|(id, _)| **id != self.settings.id);
        peers.map(|(id, node)| node.peer_address(*id)).collect()
    }

    /// All voters. During a membership change this includes both configurations.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    /// Marks the member as recovered once the group has committed everything that its log held at startup. Until then a local read could
    /// return older data than one served before the restart.
    ///
    /// openraft's `wait_for_recovery` waits for the current end of the log instead, which a paced commit index never reaches under load.
    pub(super) async fn watch_recovery(self: Arc<Self>) {
        let last_at_start = self.wal.last().map(|last| last.index);
        // A new leader may shorten the log.
        let covers_log = |metrics: &RaftMetrics<Types>| {
            let last = last_at_start.min(metrics.last_log_index);
            metrics.cluster_committed.is_some_and(|committed| Some(committed.index) >= last)
        };
        if let Ok(metrics) = self.raft.wait(None).metrics(covers_log, "the commit index covers the log").await
            && let Some(committed) = metrics.cluster_committed
            && self.views.wait_applied(committed.index).await.is_ok()
        {
            self.recovered.store(true, Ordering::Release);
        }
    }
}
