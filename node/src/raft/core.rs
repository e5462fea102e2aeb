//! What all parts of a member share: its settings, openraft, the log, the transport, the published views, who leads, and whether this member
//! can go on. Absent: what any part does with them. A part takes the core and keeps its own state.

pub(super) mod data_faults;
pub(super) mod leader;
pub(super) mod rate_limit;
mod silence;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinHandle},
    time::Instant,
};

use self::{data_faults::DataFaults, leader::Leadership, silence::SilenceCounter};
use super::{
    engine::{state_machine::StateMachine, types::Types},
    settings::GroupSettings,
};
use crate::{
    limits::rate::RateLimiter,
    log::Wal,
    peer::{PeerAddress, Transport},
    raft::lru::ReadRecency,
    state::Views,
};

pub(super) type Raft = openraft::Raft<Types, StateMachine>;

pub(crate) struct Core {
    pub(super) settings: GroupSettings,
    pub(super) raft: Raft,
    pub(super) wal: Wal,
    pub(super) transport: Transport,
    pub(super) views: Views,
    pub(super) rates: RateLimiter,
    pub(super) recency: ReadRecency,
    pub(super) faults: Arc<DataFaults>,
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) failure: watch::Sender<Option<String>>,
    pub(super) removed: watch::Sender<bool>,
    pub(super) silence: SilenceCounter,
    started: Instant,
    draining: AtomicBool,
    recovered: AtomicBool,
    leader_contact: Mutex<Option<Instant>>,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl Core {
    /// `started` is when openraft was.
    pub(super) fn new(
        settings: GroupSettings,
        (raft, started): (Raft, Instant),
        wal: Wal,
        transport: Transport,
        views: Views,
        faults: Arc<DataFaults>,
    ) -> Self {
        Core {
            silence: SilenceCounter::new(&settings),
            settings,
            raft,
            wal,
            transport,
            views,
            rates: RateLimiter::new(),
            recency: ReadRecency::default(),
            faults,
            leadership: watch::Sender::new(Leadership::NONE),
            failure: watch::Sender::new(None),
            removed: watch::Sender::new(false),
            started,
            draining: AtomicBool::new(false),
            recovered: AtomicBool::new(false),
            leader_contact: Mutex::new(None),
            tasks: Mutex::default(),
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Answers whether it was draining already.
    pub(super) fn start_draining(&self) -> bool {
        self.draining.swap(true, Ordering::AcqRel)
    }

    pub(super) fn is_removed(&self) -> bool {
        *self.removed.borrow()
    }

    pub(super) fn is_recovered(&self) -> bool {
        self.recovered.load(Ordering::Acquire)
    }

    fn tasks(&self) -> MutexGuard<'_, Vec<AbortHandle>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends these tasks with the group.
    pub(super) fn track_tasks(&self, handles: impl IntoIterator<Item = JoinHandle<()>>) {
        let mut tasks = self.tasks();
        tasks.retain(|task| !task.is_finished());
        tasks.extend(handles.into_iter().map(|task| task.abort_handle()));
    }

    pub(super) fn abort_tasks(&self) {
        for task in self.tasks().drain(..) {
            task.abort();
        }
    }

    /// Whether this member may have acknowledged, before it was started, a leader whose lease still runs: openraft forgets such a promise
    /// with the process. A leader answers reads from its lease without asking, so until the lease is over no other member is voted for.
    pub(super) fn may_have_granted_lease(&self) -> bool {
        let blank = self.raft.metrics().borrow_watched().last_log_index.is_none();
        !blank && self.started.elapsed() < self.settings.lease()
    }

    pub(super) fn leader_contact(&self) -> Option<Instant> {
        *self.leader_contact.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record_leader_contact(&self) {
        *self.leader_contact.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    pub(super) fn publish_leadership(&self, leadership: Leadership) {
        self.leadership.send_if_modified(|current| {
            let changed = *current != leadership;
            *current = leadership;
            changed
        });
    }

    /// The first reason is the one that is told.
    pub(super) fn fail(&self, reason: String) {
        self.failure.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                tracing::error!(reason, "this member cannot go on");
                *current = Some(reason);
            }
            first
        });
    }

    /// Found to be damaged: no answer from here is to be believed any more.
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

    /// All members but this one, as the log says.
    pub(super) fn peers(&self) -> Vec<PeerAddress> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let peers = metrics.membership_config.nodes().filter(|(id, _)| **id != self.settings.id);
        peers.map(|(id, node)| node.peer_address(*id)).collect()
    }

    /// All voters; during a change of members the old ones and the new ones.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    /// Until the group has committed everything that this member's log held when it started, a local read could go back behind one that
    /// was answered before the restart.
    pub(super) async fn watch_recovery(self: Arc<Self>) {
        if self.raft.wait_for_recovery(None).await.is_ok() {
            self.recovered.store(true, Ordering::Release);
        }
    }
}
