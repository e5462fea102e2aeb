//! The parts of a running member, each with its own state, over one core. Absent: what any of them does.

use std::sync::{Arc, Mutex};

use super::{
    core::Core,
    elsewhere::Elsewhere,
    engine::state_machine::{Ended, progress::Progress},
    evict::Evictions,
    leadership::{leader_health::LeaderHealth, status::StatusWatch},
    membership::{carry_out::Changes, join::Joins},
    read::{expiry::TimeRecorder, freshness::Freshness},
    snapshot::transfers::Transfers,
    upkeep::{
        compare_digests::Digests,
        cut_log::{LogCutter, Retention},
        raise_level::LevelRaiser,
    },
    write::propose::Writes,
};

pub(super) struct Parts {
    pub(super) core: Arc<Core>,
    /// The apply thread's.
    pub(super) progress: Arc<Progress>,
    pub(super) apply_ended: Mutex<Option<Ended>>,
    pub(super) status: Arc<StatusWatch>,
    pub(super) health: Arc<LeaderHealth>,
    pub(super) writes: Arc<Writes>,
    pub(super) freshness: Arc<Freshness>,
    pub(super) time: TimeRecorder,
    pub(super) changes: Arc<Changes>,
    pub(super) joins: Joins,
    pub(super) transfers: Arc<Transfers>,
    pub(super) retention: Arc<Retention>,
    pub(super) log_cutter: Arc<LogCutter>,
    pub(super) digests: Arc<Digests>,
    pub(super) level: Arc<LevelRaiser>,
    pub(super) evictions: Arc<Evictions>,
    pub(super) elsewhere: Elsewhere,
}

impl Parts {
    pub(super) fn new(
        core: Core,
        (progress, ended): (Arc<Progress>, Ended),
        freshness: Arc<Freshness>,
        retention: Arc<Retention>,
        transfers: Arc<Transfers>,
    ) -> Self {
        let core = Arc::new(core);
        let health = Arc::new(LeaderHealth::new(Arc::clone(&core), Arc::clone(&progress)));
        let writes = Arc::new(Writes::new(Arc::clone(&core), Arc::clone(&health)));
        let changes = Arc::new(Changes::new(Arc::clone(&core)));
        Parts {
            status: Arc::new(StatusWatch::new(Arc::clone(&core))),
            time: TimeRecorder::new(Arc::clone(&core), Arc::clone(&writes)),
            joins: Joins::new(Arc::clone(&writes), Arc::clone(&changes)),
            log_cutter: Arc::new(LogCutter::new(Arc::clone(&core), Arc::clone(&retention), Arc::clone(&transfers))),
            digests: Arc::new(Digests::new(Arc::clone(&core))),
            level: Arc::new(LevelRaiser::new(Arc::clone(&core), Arc::clone(&changes))),
            evictions: Arc::new(Evictions::new(Arc::clone(&core))),
            elsewhere: Elsewhere::new(Arc::clone(&core)),
            core,
            progress,
            apply_ended: Mutex::new(Some(ended)),
            health,
            writes,
            freshness,
            changes,
            transfers,
            retention,
        }
    }
}
