//! Assembles the components of a running member around one shared `Core`.

use std::sync::Arc;

use super::{
    core::Core,
    engine::state_machine::{ApplyExit, progress::ApplyProgress},
    evict::Evictor,
    leadership::{leader_health::LeaderHealth, status::StatusWatch},
    maintenance::{
        compare_digests::DigestChecker,
        purge_log::{LogPurger, LogRetention},
        raise_level::LevelRaiser,
        scrub::Scrubber,
    },
    membership::{join::JoinHandler, runner::ChangeRunner},
    read::{expiry::TimeRecorder, freshness::Freshness, leader_probe::LeaderProbe, term_check::TermCheck},
    remote_history::RemoteHistory,
    round_trips::RoundTrips,
    snapshot::transfers::SnapshotTransfers,
    write::propose::WriteRouter,
};
use crate::locked::Locked;

pub(super) struct GroupParts {
    pub(super) core: Arc<Core>,
    pub(super) progress: Arc<ApplyProgress>,
    pub(super) apply_exit: Locked<Option<ApplyExit>>,
    pub(super) status: Arc<StatusWatch>,
    pub(super) health: Arc<LeaderHealth>,
    pub(super) writes: Arc<WriteRouter>,
    pub(super) freshness: Arc<Freshness>,
    pub(super) leader_probe: Arc<LeaderProbe>,
    /// For the reads of followers.
    pub(super) terms: TermCheck,
    pub(super) time: TimeRecorder,
    pub(super) changes: Arc<ChangeRunner>,
    pub(super) joins: JoinHandler,
    pub(super) transfers: Arc<SnapshotTransfers>,
    pub(super) retention: Arc<LogRetention>,
    pub(super) log_purger: Arc<LogPurger>,
    pub(super) scrubber: Arc<Scrubber>,
    pub(super) digests: Arc<DigestChecker>,
    pub(super) level: Arc<LevelRaiser>,
    pub(super) evictor: Arc<Evictor>,
    pub(super) remote_history: RemoteHistory,
    pub(super) round_trips: Arc<RoundTrips>,
    /// 0 if the port is off.
    pub(super) redis_port: Locked<u16>,
}

impl GroupParts {
    pub(super) fn new(
        core: Core,
        progress: Arc<ApplyProgress>,
        exit: ApplyExit,
        freshness: Arc<Freshness>,
        retention: Arc<LogRetention>,
        transfers: Arc<SnapshotTransfers>,
    ) -> Self {
        let core = Arc::new(core);
        let health = Arc::new(LeaderHealth::new(Arc::clone(&core), Arc::clone(&progress)));
        let writes = Arc::new(WriteRouter::new(Arc::clone(&core), Arc::clone(&health)));
        let changes = Arc::new(ChangeRunner::new(Arc::clone(&core)));
        let scrubber = Arc::new(Scrubber::new(Arc::clone(&core)));
        GroupParts {
            status: Arc::new(StatusWatch::new(Arc::clone(&core))),
            leader_probe: Arc::new(LeaderProbe::new()),
            terms: TermCheck::default(),
            time: TimeRecorder::new(Arc::clone(&core), Arc::clone(&writes)),
            joins: JoinHandler::new(Arc::clone(&writes), Arc::clone(&changes)),
            log_purger: Arc::new(LogPurger::new(Arc::clone(&core), Arc::clone(&retention), Arc::clone(&transfers))),
            digests: Arc::new(DigestChecker::new(Arc::clone(&core), Arc::clone(&scrubber), Arc::clone(&writes))),
            level: Arc::new(LevelRaiser::new(Arc::clone(&core), Arc::clone(&changes))),
            evictor: Arc::new(Evictor::new(Arc::clone(&core))),
            remote_history: RemoteHistory::new(Arc::clone(&core)),
            round_trips: Arc::default(),
            redis_port: Locked::default(),
            core,
            progress,
            apply_exit: Locked::new(Some(exit)),
            health,
            scrubber,
            writes,
            freshness,
            changes,
            transfers,
            retention,
        }
    }
}
