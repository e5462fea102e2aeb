//! Derives a member's status from openraft's metrics, and publishes leadership changes and fatal errors.

use std::{sync::Arc, time::Duration};

use kvfleet_api::admin::{MemberAddress, MemberState, Role};
use openraft::{Instant as _, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver as _};

use tokio::sync::watch;

use super::leader_log::LeaderLog;
use crate::locked::Locked;
use crate::raft::core::{Core, leader::Leadership};
use crate::raft::engine::types::{Types, members};

/// A member's own status in its group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupStatus {
    pub state: MemberState,
    /// `None` while blank and after removal.
    pub role: Option<Role>,
    pub term: u64,
    pub leader: Option<MemberAddress>,
    /// Whether this member hears from `leader` or, as the leader, from a quorum. Without a quorum no term ends, so `leader` stays set.
    pub has_contact: bool,
    /// The members according to the local log, sorted by id.
    pub members: Vec<MemberAddress>,
    /// The last log index that is on disk or being written.
    pub last_log_index: Option<u64>,
    /// The last index known to be committed in the group.
    pub committed_index: Option<u64>,
    pub applied_index: Option<u64>,
    /// Time since the last contact with the leader or, on the leader, with a quorum.
    pub last_heartbeat_age: Option<Duration>,
    /// Offset of this member's clock from the voters' median, in milliseconds. Positive if ahead.
    pub clock_skew_ms: i64,
    /// Whether the member has recovered the state that it had before it started.
    pub recovered: bool,
}

impl GroupStatus {
    pub(crate) fn of(core: &Core) -> Self {
        let leadership = *core.leadership.borrow();
        let has_contact = if leadership.is_leader {
            leadership.has_quorum
        } else {
            !core.silence.has_lost_contact()
        };

        let metrics = core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = members(metrics.membership_config.membership());
        let blank = metrics.last_log_index.is_none() && metrics.current_term == 0;
        let voter = members.iter().any(|member| member.id == core.settings.id && member.voter);
        let removed = core.is_removed();
        let state = match (core.is_draining(), blank) {
            (true, _) => MemberState::Draining,
            (false, true) => MemberState::Blank,
            (false, false) if removed => MemberState::Removed,
            (false, false) => MemberState::Member,
        };
        let role = match metrics.state {
            _ if blank || removed => None,
            ServerState::Leader => Some(Role::Primary),
            _ if voter => Some(Role::Follower),
            _ => Some(Role::Learner),
        };
        GroupStatus {
            state,
            role,
            term: metrics.current_term,
            leader: metrics
                .current_leader
                .and_then(|id| members.iter().find(|member| member.id == id).cloned()),
            has_contact,
            last_log_index: metrics.last_log_index,
            committed_index: metrics.cluster_committed.map(|id| id.index),
            applied_index: metrics.last_applied.map(|id| id.index),
            last_heartbeat_age: match metrics.state {
                ServerState::Leader => metrics.last_quorum_acked.map(|at| at.elapsed()),
                _ => core.leader_contact().map(|at| at.elapsed()),
            },
            members,
            clock_skew_ms: core.transport.clock().skew_ms(),
            recovered: core.is_recovered(),
        }
    }
}

/// Publishes status changes.
pub(crate) struct StatusWatch {
    core: Arc<Core>,
    published: watch::Sender<GroupStatus>,
    leaders: Locked<LeaderLog>,
}

impl StatusWatch {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        let published = watch::Sender::new(GroupStatus::of(&core));
        StatusWatch {
            core,
            published,
            leaders: Locked::default(),
        }
    }

    pub(crate) fn leader_changes(&self) -> u64 {
        self.leaders.lock().changes
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<GroupStatus> {
        self.published.subscribe()
    }

    pub(crate) fn publish(&self) {
        self.published.send_replace(GroupStatus::of(&self.core));
    }

    /// Tracks the leader, the voters whose clocks count, and fatal errors until openraft stops.
    ///
    /// Runs when the role, the vote or the membership changes, and otherwise once per heartbeat interval. The metrics change with every
    /// batch of entries, and following each change would cost a loaded member a tenth of its time.
    pub(crate) async fn watch_metrics(self: Arc<Self>) {
        let metrics = self.core.raft.metrics();
        let mut server = self.core.raft.server_metrics();
        let lease = self.core.settings.lease();
        let mut membership_id = None;
        let mut last_published = None;
        let mut stopped = false;
        loop {
            let mut seen = server.borrow_and_update().clone();
            {
                let current = metrics.borrow_watched();
                if let Err(fatal) = &current.running_state {
                    if !self.core.is_draining() {
                        self.core.fail(format!("consensus has stopped: {fatal}"));
                    }
                    stopped = true;
                }
                if stopped {
                    // Wake all waiting callers: no leader can be reached through this member any more.
                    self.core.publish_leadership(Leadership::STOPPED);
                    return;
                }
                if membership_id != Some(*current.membership_config.log_id()) {
                    membership_id = Some(*current.membership_config.log_id());
                    self.core
                        .transport
                        .clock()
                        .set_voters(current.membership_config.voter_ids().collect());
                }
                let leadership = self.leadership_of(&current, lease);
                self.core.transport.clock().set_leading(leadership.is_leader);
                self.core.publish_leadership(leadership);
            }
            let status = GroupStatus::of(&self.core);
            self.log_leader(&status);
            let coarse = (
                status.state,
                status.role,
                status.term,
                status.leader.clone(),
                status.members.clone(),
            );
            if last_published.as_ref() != Some(&coarse) {
                last_published = Some(coarse);
                self.published.send_replace(status);
            }
            let changed = async {
                while server.changed().await.is_ok() {
                    let latest = server.borrow_watched();
                    // On a follower, this field changes with every append.
                    seen.last_leader_contact = latest.last_leader_contact;
                    if seen != *latest {
                        return Ok(());
                    }
                }
                Err(())
            };
            // The timeout is what detects the loss of a quorum.
            match tokio::time::timeout(self.core.settings.heartbeat_interval, changed).await {
                Ok(Ok(())) | Err(_) => {}
                // The final metrics contain the reason.
                Ok(Err(())) => stopped = true,
            }
        }
    }

    /// Without a quorum, no election starts and openraft keeps reporting the last leader. The log counts that leader as lost.
    fn log_leader(&self, status: &GroupStatus) {
        let available = status.leader.as_ref().filter(|_| status.has_contact);
        self.leaders.lock().observe(status.term, available);
    }

    fn leadership_of(&self, metrics: &RaftMetrics<Types>, lease: Duration) -> Leadership {
        let is_leader = metrics.state == ServerState::Leader && metrics.current_leader == Some(self.core.settings.id);
        let alone = metrics.membership_config.voter_ids().count() == 1;
        // A newly elected leader has just received votes from a quorum.
        let has_quorum = is_leader && (alone || metrics.last_quorum_acked.is_none_or(|at| at.elapsed() < 2 * lease));
        Leadership {
            term: metrics.current_term,
            leader: metrics.current_leader,
            is_leader,
            has_quorum,
        }
    }
}
