//! A running member of a group: started from its parts, stopped, and asked. Absent: how any part does its work.

use std::sync::{Arc, PoisonError};

use kvfleet_api::admin::{DiskStats, MemberAddress, MemberInfo, MembershipChange};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::{sync::watch, time::Instant};

use super::{
    core::{Core, Raft, data_faults::DataFaults, leader::Leadership},
    engine::{
        encoding::{Barrier, MemberChange},
        log_store::LogStore,
        state_machine::{self, progress::ApplyProgress},
        types::LogId,
    },
    error::{InitializeError, MembershipError, NotFullyApplied, ProposeError, ReadError, StartError, TransferError},
    leadership::{disk_stall::Stall, heartbeats, status::GroupStatus, transfer::transfer},
    maintenance::{purge_log::LogRetention, sweep::sweep},
    membership::{finish::finish_changes, form::initialize, join::JoinTokenVerifier, removal::detect_removal, report},
    network::RaftNetwork,
    parts::GroupParts,
    read::{
        freshness::Freshness,
        linearizable::ReadQueues,
        local::{local_read, wait_revision},
        point::ReadPoint,
        readiness::readiness,
    },
    remote_history::HistoryQuery,
    service::RaftService,
    settings::GroupSettings,
    snapshot::transfers::{SnapshotCounters, SnapshotTransfers, StagingArea},
    write::{forward_budget::ForwardCost, wait_for_all::wait_for_all},
};
use crate::{
    changefeed::Feeds,
    limits::rate::{RateLimiter, RateScope},
    log::Wal,
    peer::Transport,
    raft::lru::VictimQuery,
    runtime,
    state::{Capacity, ChangeBatch, Command, Level, Machine, Response, TenantId, Views, snapshot::Origin},
    storage::{Store, StoreError},
};

/// How many seconds' worth of bytes the leader is told of late. A tenant that writes much and reads once a day must not wait for a day's bytes.
const MAX_UNREPORTED_SECONDS: u64 = 10;

/// A running member of a group. A cheap handle.
#[derive(Clone)]
pub struct Group {
    pub(super) parts: Arc<GroupParts>,
    reads: Arc<ReadQueues>,
}

impl Group {
    /// Starts this member on its log and its state machine: applies what is known to be committed, then takes part. A member that has
    /// never been in a group waits, blank, until it is [initialized](Group::initialize) or another member's group takes it in.
    ///
    /// Needs a tokio runtime with several threads. `wal` stays open: its opener closes it, after [`Group::shutdown`].
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(
        settings: GroupSettings,
        wal: Wal,
        machine: Machine<impl Store>,
        views: Views,
        transport: Transport,
    ) -> Result<Self, StartError> {
        let config = settings.openraft_config()?;
        if transport.id() != settings.id || transport.cluster() != settings.cluster_id {
            return Err(StartError::MemberMismatch {
                transport: transport.id(),
                group: settings.id,
            });
        }
        if let Some(purged) = wal.purged()
            && machine.applied().is_none_or(|applied| applied.index < purged.index)
        {
            return Err(StartError::StateBehindLog {
                purged: purged.index,
                applied: machine.applied().map_or(0, |applied| applied.index),
            });
        }
        transport.clock().observe_timestamp(views.latest().clock_ms());
        let faults = Arc::new(DataFaults::new(machine.max_level()));
        let (cluster, shard) = (settings.cluster_id, settings.shard);
        let transfers = Arc::new(SnapshotTransfers::new(
            Origin { cluster, shard },
            StagingArea::of(&machine),
            Arc::clone(&faults),
        ));
        let log = LogStore::new(wal.clone());
        let progress = Arc::new(ApplyProgress::new(machine.calls()));
        let applying = state_machine::start(machine, log.durable_end(), Arc::clone(&progress), {
            let faults = Arc::clone(&faults);
            move |error: &StoreError| faults.record_apply_error(error)
        });
        let (machine, exit) = applying.map_err(|source| StartError::Apply { source })?;
        let freshness = Arc::new(Freshness::new());
        let retention = Arc::new(LogRetention::new(machine.persisted()));
        let network = RaftNetwork::new(
            transport.clone(),
            Arc::clone(&freshness),
            Arc::clone(&retention),
            Arc::clone(&transfers),
        );
        let started = Instant::now();
        let raft = runtime::run_on_raft(Raft::new(settings.id, config, network, log, machine)).await;
        let raft = raft.map_err(|error| StartError::Recover { reason: error.to_string() })?;
        let raft = raft.map_err(|fatal| match faults.level_error() {
            Some(error) => StartError::NewerLevel(error),
            None => StartError::Recover { reason: fatal.to_string() },
        })?;
        // Until openraft's loop answers, its figures are those of an empty log. A member with data would call itself blank for that moment, and
        // a cluster in memory is formed again when all of its members do. A loop that has ended is told by `failed`.
        let _ = raft.with_raft_state(|_| ()).await;
        freshness.set_metrics(raft.metrics());

        let core = Core::new(settings, (raft, started), wal, transport, views, faults);
        let parts = Arc::new(GroupParts::new(core, (progress, exit), freshness, retention, transfers));
        let core = &parts.core;
        core.track_tasks([
            runtime::spawn(Arc::clone(&parts.status).watch_metrics()),
            runtime::spawn(heartbeats::run(Arc::clone(core))),
            runtime::spawn(Arc::clone(core).watch_recovery()),
            runtime::spawn(parts.writes.proposer()),
            runtime::spawn(sweep(Arc::clone(core), Arc::clone(&parts.writes), Arc::clone(&parts.evictor))),
            runtime::spawn(Arc::clone(&parts.level).run()),
            runtime::spawn(finish_changes(Arc::clone(&parts.changes))),
            runtime::spawn(detect_removal(Arc::clone(core), Arc::clone(&parts.status))),
            runtime::spawn(Arc::clone(&parts.health).watch()),
            runtime::spawn(Arc::clone(&parts.log_purger).run()),
            runtime::spawn(Arc::clone(&parts.digests).compare_checkpoints()),
            runtime::spawn(Arc::clone(&parts.digests).scrub_periodically()),
            runtime::spawn(Arc::clone(core).fail_on_damage()),
            runtime::spawn(Arc::clone(&parts.evictor).report_reads()),
        ]);
        let reads = Arc::new(ReadQueues::new(core, runtime::spawn));
        core.transport.set_service(Some(Arc::new(RaftService::new(Arc::clone(&parts)))));
        Ok(Group { parts, reads })
    }

    /// Forms a group of `members`, all voters, of which this is one. Call it on one member only, while all of them are blank. Called again
    /// for the same members it does nothing.
    ///
    /// # Errors
    /// [`InitializeError`].
    pub async fn initialize(&self, members: Vec<MemberAddress>) -> Result<(), InitializeError> {
        initialize(&self.parts.core, members).await
    }

    /// Where this member stands, as of now.
    pub fn status(&self) -> GroupStatus {
        GroupStatus::of(&self.parts.core)
    }

    /// The status whenever state, role, term, leader or members change; the other fields are as of that change.
    pub fn watch(&self) -> watch::Receiver<GroupStatus> {
        self.parts.status.subscribe()
    }

    /// A fenced member is not ready, and hands leadership on as soon as it has it. It still votes, and may win an election: its log may be
    /// the only complete one.
    pub fn set_fenced(&self, fenced: bool) {
        self.parts.health.set_fenced(fenced);
    }

    /// See [`Group::set_fenced`].
    pub fn is_fenced(&self) -> bool {
        self.parts.health.is_fenced()
    }

    /// Whether clients should be sent here.
    pub fn is_ready(&self) -> bool {
        self.readiness().is_ok()
    }

    /// Whether clients should be sent here: a voter that hears a leader (or, leading, a quorum), is not far behind, answers local reads,
    /// and whose disk keeps up.
    ///
    /// # Errors
    /// Why not, for a person.
    pub fn readiness(&self) -> Result<(), String> {
        readiness(&self.parts.core, &self.parts.health, &self.parts.freshness)
    }

    /// What has waited longest for this member's disk, if anything waits: one call of the log, or of the state machine.
    pub fn stall(&self) -> Option<Stall> {
        self.parts.health.disk.current()
    }

    /// The stall, if it has lasted `limit` while another member leads whose disk works.
    pub fn isolated_stall(&self, limit: std::time::Duration) -> Option<Stall> {
        self.parts.health.disk.isolated(limit)
    }

    /// Stops taking part, at once: other members see this one as lost. Hand leadership over first. Returns when everything applied is
    /// durable and no thread of the group runs.
    pub async fn shutdown(&self) {
        let core = &self.parts.core;
        if core.start_draining() {
            return;
        }
        core.transport.set_service(None);
        self.parts.progress.close();
        if let Err(error) = core.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not stop cleanly");
        }
        core.abort_tasks();
        core.publish_leadership(Leadership::STOPPED);
        let exit = self.parts.apply_exit.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(exit) = exit {
            match exit.await {
                Ok(Ok(()) | Err(StoreError::Failed)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the state machine was not closed cleanly; the log replays the rest at the next start")
                }
                Err(_) => tracing::warn!("the apply thread panicked"),
            }
        }
    }

    /// Returns when this member cannot go on and the process must exit, and why; never after an ordinary [`Group::shutdown`].
    pub async fn failed(&self) -> String {
        let mut failure = self.parts.core.failure.subscribe();
        match failure.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    }

    /// How far the log is cut, and what was sent and received instead.
    pub fn snapshot_counters(&self) -> SnapshotCounters {
        let metrics = self.parts.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        SnapshotCounters {
            purged_index: metrics.purged.map(|id| id.index),
            durable_index: metrics.snapshot.map(|id| id.index),
            replication_lag: metrics.replication.as_ref().map(|members| {
                let end = metrics.last_log_index.map_or(0, |last| last + 1);
                let behind = |matched: &Option<LogId>| end.saturating_sub(matched.map_or(0, |id| id.index + 1));
                members.values().map(behind).max().unwrap_or(0)
            }),
            ..self.parts.transfers.counters()
        }
    }

    /// Why this member's data cannot be trusted, once that is known: it must not take part again with this data. [`Group::failed`]
    /// returns then, too.
    pub fn damage(&self) -> Option<String> {
        self.parts.core.faults.damage()
    }

    /// The feature levels that this member's program knows, lowest and highest.
    pub fn supported_levels(&self) -> (Level, Level) {
        (Level::FIRST, self.parts.core.faults.max_level)
    }

    /// Who or what holds the feature level, as this member, leading, found at its last look; empty where it does not look.
    pub fn level_held_by(&self) -> Vec<String> {
        self.parts.level.held_by.borrow().clone()
    }

    /// Lets this member, when it leads, raise the feature level without waiting for an operator's first settings.
    pub fn expect_no_settings(&self) {
        self.parts.level.expect_no_settings();
    }

    /// Returns when the feature level is not about to rise: it is the newest that this member knows, it is held, or a timeout has passed.
    pub async fn level_settled(&self) {
        self.parts.level.settled().await;
    }

    /// The configured election timeout.
    pub fn election_timeout(&self) -> std::time::Duration {
        self.parts.core.settings.election_timeout
    }

    /// That the log asks for a feature level above this program's, once it does. [`Group::failed`] returns then, too.
    pub fn level_error(&self) -> Option<StoreError> {
        self.parts.core.faults.level_error()
    }
}

/// Commands and reads.
impl Group {
    /// Has the command applied, through the leader, whichever member that is. The leader stamps it.
    ///
    /// # Errors
    /// [`ProposeError`]; where it carries an outcome, that says whether the command may have been applied.
    pub async fn propose(&self, command: Command, deadline: Instant) -> Result<Response, ProposeError> {
        self.parts.writes.propose(command, ForwardCost::default(), deadline).await
    }

    /// The same for a tenant's command. `cost` travels with it to the leader, which refuses it when the tenant sends too fast, or when too much
    /// of it waits there.
    ///
    /// # Errors
    /// [`ProposeError`].
    pub async fn propose_with_cost(&self, command: Command, cost: ForwardCost, deadline: Instant) -> Result<Response, ProposeError> {
        self.parts.writes.propose(command, cost, deadline).await
    }

    /// Returns when every voter has applied this revision: from then on local reads see it on every one of them.
    ///
    /// # Errors
    /// [`NotFullyApplied`] at the deadline. The write stands nevertheless.
    pub async fn wait_all_applied(&self, revision: u64, deadline: Instant) -> Result<(), NotFullyApplied> {
        wait_for_all(&self.parts.core, revision, deadline).await
    }

    /// A point to read at that contains every write acknowledged, by any member, before this call.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_barrier(&self, deadline: Instant) -> Result<ReadPoint, ReadError> {
        self.reads.read(Barrier::Quorum, None, deadline).await
    }

    /// The same for a tenant's request, or by the leader's lease, see [`Barrier::Lease`]: on the leader without a word to any other member. A
    /// leader that is another member counts the request of the `payer`.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_barrier_for(&self, payer: Option<TenantId>, barrier: Barrier, deadline: Instant) -> Result<ReadPoint, ReadError> {
        self.reads.read(barrier, payer, deadline).await
    }

    /// Replaces the point of a linearizable read with one whose time is in the log, so that what has expired by then never comes back.
    /// Costs a write unless another one has advanced the time already.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn record_time(&self, point: ReadPoint, deadline: Instant) -> Result<ReadPoint, ReadError> {
        self.parts.time.record(point, deadline).await
    }

    /// What each tenant may send by this member.
    pub fn rates(&self) -> &RateLimiter {
        &self.parts.core.rates
    }

    /// Counts the bytes of a request that has been answered, where the tenant's are limited. What was received has gone to the leader with the
    /// command; it learns of what was sent with the next read.
    pub fn charge_bytes(&self, tenant: TenantId, scope: RateScope, received: u64, sent: u64) {
        let core = &self.parts.core;
        if !core.rates.limits_bytes(tenant, scope) {
            return;
        }
        core.rates.charge_bytes(tenant, scope, received.saturating_add(sent));
        if scope == RateScope::Leader && !core.leadership.borrow().is_leader {
            let limit = core.views.peek().rate_limit(tenant).and_then(|limit| limit.bytes_per_second);
            core.rates
                .defer_bytes(tenant, sent, limit.unwrap_or(0).saturating_mul(MAX_UNREPORTED_SECONDS));
        }
    }

    /// Notes that a record of a tenant that evicts was read, in the state of this revision.
    pub fn record_read(&self, tenant: TenantId, key: &str, revision: u64) {
        self.parts.evictor.record_read(tenant, key, revision);
    }

    /// Records of a full cache that may go for a write that brings so much and names these keys: coldest first, as the leader knows it.
    ///
    /// # Errors
    /// [`ReadError`]
    pub async fn victims(
        &self,
        tenant: TenantId,
        space: Capacity,
        protected: Vec<String>,
        deadline: Instant,
    ) -> Result<Vec<String>, ReadError> {
        self.parts.evictor.victims(VictimQuery { tenant, space, protected }, deadline).await
    }

    /// From now on other members get changes of records from here that they lack.
    pub fn serve_history(&self, feeds: Feeds) {
        self.parts.remote_history.set_feeds(feeds);
    }

    /// Changes of records that this member no longer has, from one that does; none when no member that answers has them.
    pub async fn fetch_history(&self, query: &HistoryQuery, deadline: Instant) -> Option<ChangeBatch> {
        self.parts.remote_history.fetch(query, deadline).await
    }

    /// The same group for readers of the runtime that this is called in. Their questions are put together there and only then cross to Raft's
    /// threads: two wake-ups across runtimes for all readers that wait, in place of two for each.
    #[must_use]
    pub fn with_read_queues(&self) -> Group {
        Group {
            reads: Arc::new(ReadQueues::new(&self.parts.core, tokio::spawn)),
            ..self.clone()
        }
    }

    /// A point to read at without asking any member: what this one has applied, as of the last stamp that it heard plus the time since.
    /// It never goes back on one member, and may be behind other members.
    ///
    /// # Errors
    /// [`ReadError::NotReady`] until the member has caught up once since its start with a leader that told it how far the group is;
    /// [`ReadError::Draining`], [`ReadError::Failed`].
    pub fn local_read(&self) -> Result<ReadPoint, ReadError> {
        local_read(&self.parts.core, &self.parts.freshness)
    }

    /// The shard's time as far as this member knows it without asking, Unix milliseconds. No single machine's clock decides it.
    pub fn now_ms(&self) -> u64 {
        let core = &self.parts.core;
        core.transport.clock().local_now(core.views.latest().clock_ms())
    }

    /// Returns when this member has applied this revision.
    ///
    /// # Errors
    /// [`ReadError::Deadline`]; [`ReadError::Draining`], [`ReadError::Failed`].
    pub async fn wait_revision(&self, revision: u64, deadline: Instant) -> Result<(), ReadError> {
        wait_revision(&self.parts.core, revision, deadline).await
    }
}

/// Leadership and members.
impl Group {
    /// Hands leadership to a voter that has stored the last entry and answered recently, and returns when this member knows another
    /// leader. If this member does not lead it returns as soon as it knows one.
    ///
    /// # Errors
    /// [`TransferError`].
    pub async fn transfer_leadership(&self, deadline: Instant) -> Result<(), TransferError> {
        transfer(&self.parts.core, deadline, |_| true).await
    }

    /// The same, to one of these voters.
    ///
    /// # Errors
    /// [`TransferError`].
    pub async fn transfer_leadership_to(&self, voters: &[u64], deadline: Instant) -> Result<(), TransferError> {
        transfer(&self.parts.core, deadline, |id| voters.contains(&id)).await
    }

    /// This member's file system as it was last measured; none before that.
    pub fn disk_headroom(&self) -> Option<DiskStats> {
        let space = self.parts.core.transport.disk_space();
        space.volume().map(|size| DiskStats {
            size,
            room: space.local_free(),
        })
    }

    /// Changes who belongs to the group, through the leader, whichever member that is. A leader that is to be removed hands leadership over
    /// first. What already holds is `Ok`; the same change asked for twice is carried out once.
    ///
    /// # Errors
    /// [`MembershipError`]; after [`MembershipError::StillRunning`] the change goes on without its caller.
    pub async fn change_members(&self, change: MemberChange, deadline: Instant) -> Result<(), MembershipError> {
        self.parts.changes.change_members(change, deadline).await
    }

    /// The members with their roles; on the leader also how far each is behind and when it was heard.
    pub fn member_statuses(&self) -> Vec<MemberInfo> {
        report::member_statuses(&self.parts.core)
    }

    /// The change that this member, leading, carries out.
    pub fn running_change(&self) -> Option<MembershipChange> {
        report::running_change(&self.parts.changes)
    }

    /// From now on join tokens are looked at by this; before, no member joins by one.
    pub fn set_token_verifier(&self, verifier: JoinTokenVerifier) {
        self.parts.joins.set_verifier(verifier);
    }

    /// Returns when this member knows that it was removed from its group. It stands for no election then and is not ready.
    pub async fn removed(&self) {
        let mut removed = self.parts.core.removed.subscribe();
        if removed.wait_for(|removed| *removed).await.is_err() {
            std::future::pending().await
        }
    }

    /// Reads every row of this member and compares it with what was written. A difference ends the member, see [`Group::damage`].
    pub async fn scrub(&self) {
        self.parts.digests.scrub().await;
    }
}
