//! `Group`, the public interface of a running member: startup, shutdown, commands, reads and membership changes.

use std::{collections::BTreeMap, sync::Arc};

use kvfleet_api::admin::{DiskStats, MemberAddress, MemberInfo, MembershipChange};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::{sync::watch, time::Instant};

use super::{
    access::{AccessLease, REVOCATION_WAIT},
    core::{Core, Raft, commit_gate::CommitGate, data_faults::DataFaults, leader::Leadership},
    engine::{
        encoding::{Barrier, MemberChange},
        log_store::LogStore,
        state_machine::{self, progress::ApplyProgress},
        types::LogId,
    },
    error::{DiskShortage, InitializeError, MembershipError, NotFullyApplied, ProposeError, ReadError, StartError, TransferError},
    leadership::{disk_stall::Stall, early_election, heartbeats, status::GroupStatus, transfer::transfer},
    maintenance::{finish_long_write, purge_log::LogRetention, sweep::sweep},
    membership::{finish::finish_changes, form::initialize, join::JoinTokenVerifier, removal::detect_removal, report},
    network::RaftNetwork,
    parts::GroupParts,
    read::{
        freshness::Freshness,
        linearizable::ReadQueues,
        point::{ReadPoint, local_read, wait_revision},
        readiness::readiness,
    },
    remote_history::HistoryQuery,
    round_trips::RoundTripCounts,
    service::RaftService,
    settings::GroupSettings,
    snapshot::transfers::{SnapshotCounters, SnapshotTransfers, StagingArea},
    write::{forward_budget::ForwardCost, wait_for_all::wait_for_all},
};
use crate::{
    changefeed::Feeds,
    limits::{
        rate::{RateLimiter, RateScope},
        scheduler::Scheduler,
    },
    log::Wal,
    peer::Transport,
    prefetch::Prefetcher,
    raft::lru::VictimQuery,
    runtime::{self, latency::LatencyCounts},
    state::{Capacity, ChangeBatch, Command, Level, Machine, Response, TenantId, Views, Write, snapshot::Origin},
    storage::{Store, StoreError},
};

/// Limit on response bytes that wait to be reported to the leader, in seconds of the tenant's rate. A tenant that writes a lot and reads
/// once a day must not be throttled for a whole day's bytes.
const MAX_UNREPORTED_SECONDS: u64 = 10;

/// The durations of a member's steps since it started.
#[derive(Debug, Default)]
pub struct GroupLatencies {
    /// From the proposal of an entry until it is applied, on the leader.
    pub commit: LatencyCounts,
    /// Of each batch of applied entries.
    pub apply: LatencyCounts,
    pub read_barrier: LatencyCounts,
    /// The delays of a timer, while the process did not run.
    pub process_stalls: LatencyCounts,
    /// By the name of each other member. Empty before [`Group::start_peer_probes`].
    pub peers: BTreeMap<String, RoundTripCounts>,
}

/// A running member of a Raft group. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    pub(super) parts: Arc<GroupParts>,
    reads: Arc<ReadQueues>,
    access_lease: Arc<AccessLease>,
}

impl Group {
    /// Starts this member: applies the entries known to be committed, then participates in the group. A member that has never been in a
    /// group stays blank until it is [initialized](Group::initialize) or added to a group.
    ///
    /// Requires a multi-threaded Tokio runtime. The caller closes `wal` after [`Group::shutdown`].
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
        let cluster = settings.cluster_id;
        let shard = settings.shard;
        let transfers = Arc::new(SnapshotTransfers::new(
            Origin { cluster, shard },
            StagingArea::of(&machine),
            Arc::clone(&faults),
        ));
        let prefetcher = Arc::new(Prefetcher::new(views.clone()));
        let log = LogStore::new(wal.clone()).with_prefetcher(&prefetcher);
        let progress = Arc::new(ApplyProgress::new(machine.calls()));
        let applying = state_machine::start(machine, log.clone(), log.durable_end(), Arc::clone(&progress), {
            let faults = Arc::clone(&faults);
            move |error: &StoreError| faults.record_apply_error(error)
        });
        let (machine, exit) = applying.map_err(|source| StartError::Apply { source })?;
        let freshness = Arc::new(Freshness::new());
        let retention = Arc::new(LogRetention::new(machine.persisted()));
        let commits = CommitGate::new(views);
        let network = RaftNetwork::new(
            transport.clone(),
            commits.clone(),
            Arc::clone(&freshness),
            Arc::clone(&retention),
            Arc::clone(&transfers),
        );
        let raft = runtime::run_on_raft(Raft::new(settings.id, config, network, log, machine)).await;
        let raft = raft.map_err(|error| StartError::Recover { reason: error.to_string() })?;
        let raft = raft.map_err(|fatal| match faults.level_error() {
            Some(error) => StartError::NewerLevel(error),
            None => StartError::Recover { reason: fatal.to_string() },
        })?;
        // Until openraft's main loop responds, its metrics describe an empty log. A member with data would briefly report itself as blank,
        // and an in-memory cluster is formed again if all its members do. If the loop has stopped, `failed` reports it.
        let _ = raft.with_raft_state(|_| ()).await;
        freshness.set_metrics(raft.metrics());

        let core = Core::new(settings, raft, wal, transport, commits, faults, prefetcher);
        let parts = Arc::new(GroupParts::new(core, progress, exit, freshness, retention, transfers));
        let core = &parts.core;
        core.track_tasks([
            runtime::spawn(Arc::clone(&parts.status).watch_metrics()),
            runtime::spawn(heartbeats::run(Arc::clone(core))),
            runtime::spawn(early_election::run(Arc::clone(core))),
            runtime::spawn(Arc::clone(core).watch_recovery()),
            runtime::spawn(Arc::clone(&parts.leader_probe).run(Arc::clone(core))),
            runtime::spawn(parts.writes.proposer()),
            runtime::spawn(sweep(Arc::clone(core), Arc::clone(&parts.writes), Arc::clone(&parts.evictor))),
            runtime::spawn(finish_long_write::run(Arc::clone(core), Arc::clone(&parts.writes))),
            runtime::spawn(Arc::clone(&parts.level).run()),
            runtime::spawn(finish_changes(Arc::clone(&parts.changes))),
            runtime::spawn(detect_removal(Arc::clone(core), Arc::clone(&parts.status))),
            runtime::spawn(Arc::clone(&parts.health).watch()),
            runtime::spawn(Arc::clone(&parts.log_purger).run()),
            runtime::spawn(Arc::clone(&parts.digests).compare_checkpoints()),
            runtime::spawn(Arc::clone(&parts.scrubber).run()),
            runtime::spawn(Arc::clone(core).fail_on_damage()),
            runtime::spawn(Arc::clone(&parts.evictor).report_reads()),
        ]);
        let reads = Arc::new(ReadQueues::new(core, runtime::spawn));
        core.transport.set_service(Some(Arc::new(RaftService::new(Arc::clone(&parts)))));
        Ok(Group {
            parts,
            reads,
            access_lease: Arc::default(),
        })
    }

    /// Forms a group of `members`, which must all be voters and include this one. Call it on one member only, while all are blank.
    /// Repeating it with the same members does nothing.
    pub async fn initialize(&self, members: Vec<MemberAddress>) -> Result<(), InitializeError> {
        initialize(&self.parts.core, members).await
    }

    pub fn status(&self) -> GroupStatus {
        GroupStatus::of(&self.parts.core)
    }

    /// Publishes the status whenever state, role, term, leader or members change. The other fields are as of that change.
    pub fn watch(&self) -> watch::Receiver<GroupStatus> {
        self.parts.status.subscribe()
    }

    /// A fenced member is not ready, and transfers leadership as soon as it has it. It still votes and may win an election, because its log
    /// may be the only complete one.
    pub fn set_fenced(&self, fenced: bool) {
        self.parts.health.set_fenced(fenced);
    }

    pub fn is_fenced(&self) -> bool {
        self.parts.health.is_fenced()
    }

    pub fn is_ready(&self) -> bool {
        self.readiness().is_ok()
    }

    /// Checks whether clients should be routed here. A ready member is a voter that hears from a leader and can call it (or, as the leader,
    /// has a quorum), has reached [`Level::FLOOR`], is not far behind, serves local reads and has a working disk. The error is a
    /// human-readable reason.
    pub fn readiness(&self) -> Result<(), String> {
        readiness(
            &self.parts.core,
            &self.parts.health,
            &self.parts.freshness,
            &self.parts.leader_probe,
        )
    }

    /// The log or state machine call that has waited longest for this member's disk, if any.
    pub fn stall(&self) -> Option<Stall> {
        self.parts.health.disk.current()
    }

    /// The stall, if it has lasted `limit` while another member with a working disk is the leader.
    pub fn isolated_stall(&self, limit: std::time::Duration) -> Option<Stall> {
        self.parts.health.disk.isolated(limit)
    }

    /// Stops participating immediately, so other members see this one as down. Transfer leadership first. Returns once the applied state is
    /// durable and the group's threads have exited.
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
        let exit = self.parts.apply_exit.lock().take();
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

    /// Resolves with the reason when this member has failed and the process must exit. Never resolves after a normal [`Group::shutdown`].
    pub async fn failed(&self) -> String {
        let mut failure = self.parts.core.failure.subscribe();
        match failure.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    }

    /// The log's purge position and the numbers of snapshots made, sent and received.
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

    /// The reason why this member's data is damaged, if it is. The member must not rejoin with this data. [`Group::failed`] resolves too.
    pub fn damage(&self) -> Option<String> {
        self.parts.core.faults.damage()
    }

    /// The lowest and highest feature levels at which this binary serves.
    pub fn supported_levels(&self) -> (Level, Level) {
        (Level::FLOOR, self.parts.core.faults.max_level)
    }

    /// The reasons why the feature level was not raised at the leader's last check. Empty on other members.
    pub fn level_held_by(&self) -> Vec<String> {
        self.parts.level.held_by.borrow().clone()
    }

    /// Allows the leader to raise the feature level without waiting for an operator's initial settings.
    pub fn expect_no_settings(&self) {
        self.parts.level.expect_no_settings();
    }

    /// Waits for the floor, and then until the feature level is the highest that this member supports, is held, or a timeout has passed.
    pub async fn level_settled(&self) {
        self.parts.level.settled().await;
    }

    pub fn election_timeout(&self) -> std::time::Duration {
        self.parts.core.settings.election_timeout
    }

    /// The error to report if the log requires a feature level that this binary does not support. [`Group::failed`] resolves too.
    pub fn level_error(&self) -> Option<StoreError> {
        self.parts.core.faults.level_error()
    }
}

/// Measurements.
impl Group {
    /// Starts to measure the round trips to the other members, until the shutdown. Call it once.
    pub fn start_peer_probes(&self) {
        let core = &self.parts.core;
        core.track_tasks([runtime::spawn(Arc::clone(&self.parts.round_trips).run(Arc::clone(core)))]);
    }

    pub fn latencies(&self) -> GroupLatencies {
        GroupLatencies {
            commit: self.parts.core.commit_latency.counts(),
            apply: self.parts.progress.latency.counts(),
            read_barrier: self.parts.core.read_barrier_latency.counts(),
            process_stalls: self.parts.health.disk.process_stalls.counts(),
            peers: self.parts.round_trips.counts(),
        }
    }

    /// The number of new leaders that this member has seen after its first one.
    pub fn leader_changes(&self) -> u64 {
        self.parts.status.leader_changes()
    }
}

/// Commands and reads.
impl Group {
    /// Proposes a command through the leader, which timestamps it, and waits for the response.
    pub async fn propose(&self, command: Command, deadline: Instant) -> Result<Response, ProposeError> {
        self.parts.writes.propose(command, ForwardCost::default(), deadline).await
    }

    /// Proposes a tenant's command. `cost` is forwarded to the leader, which rejects the command if the tenant is over its rate limit or
    /// has too many bytes waiting there.
    pub async fn propose_with_cost(&self, command: Command, cost: ForwardCost, deadline: Instant) -> Result<Response, ProposeError> {
        self.parts.writes.propose(command, cost, deadline).await
    }

    /// Waits until the shard has no long write. The caller may then begin one, which is ended for it once it drops the guard.
    pub async fn long_write_turn(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, ProposeError> {
        finish_long_write::take_turn(&self.parts.core, &self.parts.writes).await
    }

    /// Fails if the disks lack the space for the journal and the rows of a long write.
    pub fn check_long_write_space(&self, write: &Write) -> Result<(), DiskShortage> {
        self.parts.health.check_long_write_space(write)
    }

    /// Waits until every voter has applied `revision`, so that local reads see it on all of them. The write stays committed if this times
    /// out.
    pub async fn wait_all_applied(&self, revision: u64, deadline: Instant) -> Result<(), NotFullyApplied> {
        self.reads.expedite();
        wait_for_all(&self.parts.core, revision, deadline).await
    }

    /// Waits until no member that can reach the leader admits a local read on a view before `revision`.
    pub async fn wait_for_revocation(&self, revision: u64) {
        // After this time, the lease of a voter that has not responded has expired.
        let _ = self.wait_all_applied(revision, Instant::now() + REVOCATION_WAIT).await;
    }

    /// Waits until this member's view has every acknowledged revocation, unless the member is cut off from its leader. Usually contacts no
    /// other member.
    pub async fn renew_access_lease(&self) {
        let applied = self.parts.core.views.peek().applied();
        let age = self.parts.freshness.age(applied.map(|applied| applied.index));
        // The deadline is not the request's, so that a client cannot skip the barrier with a short timeout.
        let Some(deadline) = self.access_lease.renewal_deadline(age) else {
            return;
        };

        let started = Instant::now();
        if Box::pin(self.read_barrier(deadline)).await.is_ok() {
            self.access_lease.record_success(started);
        }
    }

    /// Returns a read point that includes every write that any member acknowledged before this call.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<ReadPoint, ReadError> {
        self.reads.read(Barrier::Quorum, None, deadline).await
    }

    /// Like `read_barrier`, for a tenant's request or with [`Barrier::Lease`], which needs no network round trip on the leader. A remote
    /// leader charges the request to `payer`.
    pub async fn read_barrier_for(&self, payer: Option<TenantId>, barrier: Barrier, deadline: Instant) -> Result<ReadPoint, ReadError> {
        self.reads.read(barrier, payer, deadline).await
    }

    /// Replaces the point of a linearizable read with one whose time is in the log, so that records expired by then never reappear. Costs a
    /// write unless another one has already advanced the time.
    pub async fn record_time(&self, point: ReadPoint, deadline: Instant) -> Result<ReadPoint, ReadError> {
        self.parts.time.record(point, deadline).await
    }

    /// The tenants' rate limiters on this member.
    pub fn rates(&self) -> &RateLimiter {
        &self.parts.core.rates
    }

    /// The scheduler of the tenants' work on this member.
    pub fn scheduler(&self) -> &Scheduler {
        &self.parts.core.scheduler
    }

    pub fn prefetcher(&self) -> &Prefetcher {
        &self.parts.core.prefetcher
    }

    /// Charges the bytes of a completed request, if the tenant has a byte rate limit. Received bytes reached the leader with the command;
    /// sent bytes are reported with the next read.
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

    /// Records a read of a cache key at `revision`, for LRU eviction.
    pub fn record_read(&self, tenant: TenantId, key: &str, revision: u64) {
        self.parts.evictor.record_read(tenant, key, revision);
    }

    /// Returns the keys that the leader chooses to evict, coldest first, for a write that needs `space` and refers to the `protected` keys.
    pub async fn victims(
        &self,
        tenant: TenantId,
        space: Capacity,
        protected: Vec<String>,
        deadline: Instant,
    ) -> Result<Vec<String>, ReadError> {
        self.parts.evictor.victims(VictimQuery { tenant, space, protected }, deadline).await
    }

    /// Starts serving history from `feeds` to other members.
    pub fn serve_history(&self, feeds: Feeds) {
        self.parts.remote_history.set_feeds(feeds);
    }

    /// Fetches changes that are missing here from another member. Returns `None` if no reachable member has them.
    pub async fn fetch_history(&self, query: &HistoryQuery, deadline: Instant) -> Option<ChangeBatch> {
        self.parts.remote_history.fetch(query, deadline).await
    }

    /// Returns a handle whose reads are batched on the current runtime before they cross to Raft's threads. This costs two cross-runtime
    /// wake-ups per batch instead of two per read.
    #[must_use]
    pub fn with_read_queues(&self) -> Group {
        Group {
            reads: Arc::new(ReadQueues::new(&self.parts.core, tokio::spawn)),
            ..self.clone()
        }
    }

    /// Returns a read point without contacting any member: the locally applied state, as of the last timestamp received plus the time
    /// since. It is monotonic on one member, but may be behind other members.
    ///
    /// # Errors
    /// [`ReadError::NotReady`] until the member has caught up with a leader's commit index once since it started.
    pub fn local_read(&self) -> Result<ReadPoint, ReadError> {
        local_read(&self.parts.core, &self.parts.freshness)
    }

    /// This member's estimate of the shard's time, in Unix milliseconds. It does not depend on any single machine's clock.
    pub fn now_ms(&self) -> u64 {
        let core = &self.parts.core;
        core.transport.clock().local_now(core.views.latest().clock_ms())
    }

    /// Waits until this member has applied `revision`.
    pub async fn wait_revision(&self, revision: u64, deadline: Instant) -> Result<(), ReadError> {
        if self.parts.core.views.peek().revision() < revision {
            self.reads.expedite();
        }
        wait_revision(&self.parts.core, revision, deadline).await
    }
}

/// Leadership and members.
impl Group {
    /// Transfers leadership to an up-to-date, responsive voter, and returns once another leader is known. On a follower it only waits until
    /// a leader is known.
    pub async fn transfer_leadership(&self, deadline: Instant) -> Result<(), TransferError> {
        transfer(&self.parts.core, deadline, |_| true).await
    }

    /// Like `transfer_leadership`, restricted to `voters`.
    pub async fn transfer_leadership_to(&self, voters: &[u64], deadline: Instant) -> Result<(), TransferError> {
        transfer(&self.parts.core, deadline, |id| voters.contains(&id)).await
    }

    /// The size and free space of this member's volume. `None` before the first measurement.
    pub fn disk_headroom(&self) -> Option<DiskStats> {
        let space = self.parts.core.transport.disk_space();
        space.volume().map(|size| DiskStats {
            size,
            room: space.local_free(),
        })
    }

    /// Changes the membership through the leader. A leader that is to be removed transfers leadership first. Idempotent: a change that is
    /// already in effect succeeds, and a repeated request joins the running one.
    ///
    /// # Errors
    /// After [`MembershipError::StillRunning`] the change continues in the background.
    pub async fn change_members(&self, change: MemberChange, deadline: Instant) -> Result<(), MembershipError> {
        self.parts.changes.change_members(change, deadline).await
    }

    /// The members and their roles. On the leader this includes each member's lag and time of last contact.
    pub fn member_statuses(&self) -> Vec<MemberInfo> {
        report::member_statuses(&self.parts.core)
    }

    /// On the leader: the membership change in progress.
    pub fn running_change(&self) -> Option<MembershipChange> {
        report::running_change(&self.parts.changes)
    }

    /// Sets the verifier of join tokens. No token is accepted before this call.
    pub fn set_token_verifier(&self, verifier: JoinTokenVerifier) {
        self.parts.joins.set_verifier(verifier);
    }

    /// Resolves when this member learns that it was removed from its group. It then starts no elections and is not ready.
    pub async fn removed(&self) {
        let mut removed = self.parts.core.removed.subscribe();
        if removed.wait_for(|removed| *removed).await.is_err() {
            std::future::pending().await
        }
    }

    /// Reads every row, and returns whether the rows match their digest. If not, the member compares them with those of the other voters
    /// in the background, and may fail; see [`Group::damage`].
    pub async fn scrub(&self) -> Result<bool, StoreError> {
        self.parts.scrubber.scrub().await
    }

    /// Whether the last scrub found that the rows do not match their digest.
    pub fn has_digest_mismatch(&self) -> bool {
        self.parts.scrubber.has_mismatch()
    }
}
