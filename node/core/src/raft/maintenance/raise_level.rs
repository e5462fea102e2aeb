//! Raises the group's feature level once every member supports the next one and nothing holds it.
//!
//! Every member, including learners, is queried right before the raise. An earlier response does not count: the member may have been rolled
//! back since, and cannot run at a level that it does not support. An unreachable member therefore holds the level.
//!
//! Below [`Level::FLOOR`], the leader asks nobody and ignores holds, because its members serve nothing there. The hello refuses every peer
//! that could not follow. Such a member keeps its data, and catches up once it is upgraded.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use kvfleet_api::admin::MemberAddress;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::{sync::watch, time::Instant};

use crate::{
    peer::{FeatureLevels, PeerAddress},
    raft::{
        core::{Core, leader::Leadership},
        engine::types::{EntryData, LogId, members},
        membership::runner::ChangeRunner,
        read::{linearizable::internal_read, point::ReadPoint, readiness::check_floor},
    },
    state::{Command, Level, LevelSupport, Proposal},
};

/// Interval between checks while the leader supports a higher level. The first check also waits this long for missing settings: in a new
/// group an operator is about to write them, and they may hold the level.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const SETTINGS_POLL_INTERVAL: Duration = Duration::from_millis(50);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of the `RaiseLevel` entry. No member can be added meanwhile.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait of a starting member for the level, once it knows a leader. A member that is down may hold the level indefinitely.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);
/// A starting member logs why it is below the floor after this time. An election and the raises usually take less.
const FLOOR_WARNING_DELAY: Duration = Duration::from_secs(5);
/// Pause after a raise below the floor has failed.
const FLOOR_RETRY_DELAY: Duration = Duration::from_millis(50);
/// Interval at which a starting member checks whether the level is held.
const HOLD_POLL_INTERVAL: Duration = Duration::from_millis(250);

impl From<LevelSupport> for FeatureLevels {
    fn from(LevelSupport { highest, hold }: LevelSupport) -> Self {
        FeatureLevels {
            lowest: Level::FLOOR.0,
            highest: highest.0,
            hold_level: hold,
        }
    }
}

enum CheckResult {
    Raised(Level),
    /// Human-readable reasons why the level is held.
    Held(Vec<String>),
    /// A membership change is in progress, or this member has lost leadership.
    Retry,
}

/// The levels that a member supports. `levels` is `None` if it did not respond.
struct MemberLevels {
    name: String,
    voter: bool,
    levels: Option<FeatureLevels>,
}

impl MemberLevels {
    /// The reason why this member prevents a raise to `next`, if any.
    fn objection(&self, next: Level) -> Option<String> {
        let MemberLevels { name, voter, levels } = self;
        match levels {
            None => Some(format!("{name} does not respond")),
            Some(FeatureLevels { highest, .. }) if *highest < next.0 => Some(format!("{name} supports up to level {highest}")),
            Some(FeatureLevels { hold_level: true, .. }) if *voter => Some(format!("{name} was started with --hold-level")),
            Some(_) => None,
        }
    }
}

/// The task that raises the level as far as possible while this member leads.
pub(crate) struct LevelRaiser {
    core: Arc<Core>,
    changes: Arc<ChangeRunner>,
    /// On the leader: the reasons why the level is held.
    pub(crate) held_by: watch::Sender<Vec<String>>,
    /// Whether an operator may be about to write the initial settings.
    expects_settings: AtomicBool,
}

impl LevelRaiser {
    pub(crate) fn new(core: Arc<Core>, changes: Arc<ChangeRunner>) -> Self {
        LevelRaiser {
            core,
            changes,
            held_by: watch::Sender::default(),
            expects_settings: AtomicBool::new(true),
        }
    }

    pub(crate) fn expect_no_settings(&self) {
        self.expects_settings.store(false, Ordering::Relaxed);
    }

    /// Waits for the floor, without a time limit. Then waits until this member has applied the highest level that it supports, the level is
    /// held, or [`SETTLE_TIMEOUT`] has passed.
    pub(crate) async fn settled(&self) {
        tokio::select! {
            biased;
            () = self.reached(Level::FLOOR) => {}
            () = self.warn_below_floor() => self.reached(Level::FLOOR).await,
        }

        let mut leadership = self.core.leadership.subscribe();
        let reached = self.reached(self.core.faults.max_level);
        let held = async {
            while !self.is_held().await {
                tokio::time::sleep(HOLD_POLL_INTERVAL).await;
            }
        };
        let timeout = async {
            // The sender lives in the core.
            let _ = leadership.wait_for(|current| current.leader.is_some()).await;
            tokio::time::sleep(SETTLE_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            () = reached => {}
            () = held => {}
            () = timeout => tracing::warn!(feature_level = %self.level(), "the feature level has not risen in time; serving without the newer calls"),
        }
    }

    /// Resolves once this member has applied `level`, or the state machine has stopped.
    async fn reached(&self, level: Level) {
        let mut applied = self.core.views.subscribe();
        while self.level() < level && applied.changed().await.is_ok() {}
    }

    /// Resolves once it has logged why this member does not serve.
    async fn warn_below_floor(&self) {
        loop {
            tokio::time::sleep(FLOOR_WARNING_DELAY).await;
            if let Err(reason) = check_floor(&self.core) {
                tracing::warn!(reason, "the member is not ready");
                return;
            }
        }
    }

    fn level(&self) -> Level {
        self.core.views.peek().level()
    }

    /// Whether the settings or a reachable member hold the level. Followers query the members too, because the leader does not notify them.
    async fn is_held(&self) -> bool {
        if self.core.views.peek().settings().hold_level {
            return true;
        }
        let Some((_, members)) = self.settled_members() else { return false };
        let reports = join_all(members.into_iter().map(|member| self.fetch_levels(member))).await;
        let next = self.level().next();
        reports
            .iter()
            .any(|reports| reports.levels.is_some() && reports.objection(next).is_some())
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let mut leadership = self.core.leadership.subscribe();
        let mut checked_term = None;
        let mut raised = false;
        loop {
            if !leadership.borrow_and_update().is_leader {
                self.set_held_by(Vec::new());
            }
            // The sender lives in the core, so this ends only with the task.
            let Ok(leader_state) = leadership
                .wait_for(|current| current.is_leader)
                .await
                .map(|leader_state| *leader_state)
            else {
                return;
            };
            if self.level() < Level::FLOOR {
                self.raise_to_floor().await;
                continue;
            }
            if self.level() >= self.core.faults.max_level {
                self.set_held_by(Vec::new());
                let _ = leadership.changed().await;
                continue;
            }
            if checked_term.replace(leader_state.term) == Some(leader_state.term) {
                // No delay after a successful raise, because a release may add several levels.
                if !raised {
                    tokio::time::sleep(CHECK_INTERVAL).await;
                }
            } else {
                // The check runs after the timeout even without settings.
                let _ = tokio::time::timeout(CHECK_INTERVAL, self.wait_for_settings()).await;
            }
            let result = self.try_raise(leader_state).await;
            raised = matches!(result, CheckResult::Raised(_));
            match result {
                CheckResult::Raised(level) => {
                    tracing::info!(feature_level = %level, "the feature level is raised: every member supports it")
                }
                CheckResult::Held(reasons) => self.set_held_by(reasons),
                CheckResult::Retry => {}
            }
        }
    }

    /// Writes one entry for each missing level. If this member's view lags, the entries for levels that are already reached change nothing.
    async fn raise_to_floor(&self) {
        let _guard = self.changes.level_lock.lock().await;
        let from = self.level();
        for level in from.next().0..=Level::FLOOR.0 {
            if !matches!(self.write_level(Level(level)).await, CheckResult::Raised(_)) {
                return tokio::time::sleep(FLOOR_RETRY_DELAY).await;
            }
        }
        tracing::info!(%from, feature_level = %Level::FLOOR, "the feature level is raised to the lowest that this release serves");
    }

    async fn wait_for_settings(&self) {
        while self.expects_settings.load(Ordering::Relaxed) && self.core.views.peek().settings_status().revision == 0 {
            tokio::time::sleep(SETTINGS_POLL_INTERVAL).await;
        }
    }

    /// Logs only on change, because a level may be held for weeks.
    fn set_held_by(&self, reasons: Vec<String>) {
        self.held_by.send_if_modified(|current| {
            if *current == reasons {
                return false;
            }
            if !reasons.is_empty() {
                tracing::info!(by = reasons.join(", "), "the feature level is not raised yet");
            }
            *current = reasons;
            true
        });
    }

    async fn try_raise(&self, leader_state: Leadership) -> CheckResult {
        let _guard = self.changes.level_lock.lock().await;
        // A linearizable read, so that an acknowledged hold is honored even if this leader has not applied it yet.
        let Ok(ReadPoint { view, .. }) = internal_read(&self.core, Instant::now() + PEER_TIMEOUT).await else {
            return CheckResult::Retry;
        };
        let next = view.level().next();
        let holds = view.settings().hold_level;
        drop(view);
        if holds {
            return CheckResult::Held(vec!["the settings hold it (holdLevel)".to_owned()]);
        }
        let Some((membership, members)) = self.settled_members() else {
            return CheckResult::Retry;
        };
        let reports = join_all(members.into_iter().map(|member| self.fetch_levels(member))).await;
        let held: Vec<String> = reports.iter().filter_map(|reports| reports.objection(next)).collect();
        if !held.is_empty() {
            return CheckResult::Held(held);
        }
        // The queried members must still be the group, and this member must still be its leader.
        let settled = self.settled_members().map(|(membership, _)| membership);
        if settled != Some(membership)
            || self.core.leadership.borrow().term != leader_state.term
            || self.core.views.peek().settings().hold_level
        {
            return CheckResult::Retry;
        }
        self.write_level(next).await
    }

    async fn fetch_levels(&self, MemberAddress { id, name, peer, voter }: MemberAddress) -> MemberLevels {
        let levels = if id == self.core.settings.id {
            Some(self.core.transport.levels())
        } else {
            let peer = PeerAddress { id, address: peer };
            let response = self.core.transport.peer_info(&peer, Instant::now() + PEER_TIMEOUT).await;
            response.ok().filter(|identity| identity.id == id).map(|identity| identity.levels)
        };
        MemberLevels { name, voter, levels }
    }

    /// Proposes only locally. The command is never forwarded, because another leader may have different members.
    async fn write_level(&self, level: Level) -> CheckResult {
        let proposal = Proposal {
            time_ms: self.core.transport.clock().timestamp(),
            command: Command::RaiseLevel { level },
        };
        let written = tokio::time::timeout(PROPOSE_TIMEOUT, self.core.raft.client_write(EntryData(proposal.encode()))).await;
        match written {
            Ok(Ok(_)) => CheckResult::Raised(level),
            Ok(Err(error)) => {
                tracing::debug!(%error, "the feature level was not raised; retrying later");
                CheckResult::Retry
            }
            Err(_) => CheckResult::Retry,
        }
    }

    /// The log id of the membership, and its members. `None` while a change is in progress.
    fn settled_members(&self) -> Option<(Option<LogId>, Vec<MemberAddress>)> {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let settled = membership.get_joint_config().len() == 1
            && membership.log_id() == metrics.committed_membership_config.log_id()
            && self.changes.is_idle();
        settled.then(|| (*membership.log_id(), members(membership.membership())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(highest: u32, hold_level: bool, voter: bool) -> MemberLevels {
        MemberLevels {
            name: "m1".to_owned(),
            voter,
            levels: Some(FeatureLevels {
                lowest: 1,
                highest,
                hold_level,
            }),
        }
    }

    #[test]
    fn old_unreachable_or_holding_members_block_the_raise() {
        let next = Level(2);
        assert_eq!(member(2, false, true).objection(next), None);
        assert_eq!(member(3, false, false).objection(next), None);
        assert_eq!(
            member(1, false, false).objection(next).as_deref(),
            Some("m1 supports up to level 1")
        );
        assert_eq!(
            member(2, true, true).objection(next).as_deref(),
            Some("m1 was started with --hold-level")
        );
        assert_eq!(member(2, true, false).objection(next), None, "a learner cannot hold the level");
        let unreachable = MemberLevels {
            levels: None,
            ..member(2, false, true)
        };
        assert_eq!(unreachable.objection(next).as_deref(), Some("m1 does not respond"));
    }
}
