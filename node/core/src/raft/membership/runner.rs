//! Runs membership changes on the leader, and reports the result or the progress to every caller. If leadership is lost midway, the callers
//! retry on the next leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, MutexGuard},
    time::{Duration, SystemTime},
};

use kvfleet_api::admin::MemberAddress;
use openraft::{
    ChangeMembers,
    async_runtime::watch::WatchReceiver as _,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::{sync::watch, time::Instant};

use super::{
    check::{self, Verdict, refuse},
    progress::{Backlog, group_progress, probe_progress},
    replacement::is_settled,
};
use crate::{
    locked::Locked,
    raft::{
        core::{
            Core,
            leader::{Leadership, wait_until},
        },
        engine::{
            encoding::{ChangeResponse, MemberChange},
            types::Member,
        },
        error::{MembershipError, MembershipRefusal as Refusal, TransferError},
        leadership::transfer::transfer,
        read::linearizable::internal_read,
    },
    runtime,
    state::Level,
};

const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// Removing the leader is refused if its leadership transfer takes longer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// A replacement fails if the new member is unresponsive for this long while catching up.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The current stage of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The new member is being added as a learner.
    Adding,
    /// The learner is catching up.
    CatchingUp { backlog: Backlog },
    /// The voters are being changed.
    Committing,
}

pub(super) struct RunningChange {
    pub(super) change: MemberChange,
    pub(super) started_at: SystemTime,
    pub(super) stage: watch::Sender<Stage>,
    result: watch::Sender<Option<ChangeResponse>>,
    /// Set when a request removes the change's new member.
    cancelled: watch::Sender<bool>,
}

impl RunningChange {
    fn progress(&self) -> String {
        let seconds = self.started_at.elapsed().unwrap_or_default().as_secs();
        let stage = match *self.stage.borrow() {
            Stage::Adding => "the new member is being added".to_owned(),
            Stage::CatchingUp { backlog } => {
                format!("the new member lacks {backlog}, and {}", check::promotion_rule())
            }
            Stage::Committing => "the voters are being changed".to_owned(),
        };
        format!(
            "{} has been running for {seconds} s: {stage}; GET /admin/members shows its progress",
            self.change
        )
    }

    /// Waits for the result, or returns a progress report at the deadline.
    async fn wait(&self, deadline: Instant) -> ChangeResponse {
        let mut result = self.result.subscribe();
        match tokio::time::timeout_at(deadline, result.wait_for(Option::is_some)).await {
            Ok(result) => result.ok().and_then(|result| result.clone()).unwrap_or(ChangeResponse::Retry),
            Err(_) => ChangeResponse::Done(Err(MembershipError::StillRunning(self.progress()))),
        }
    }
}

/// Runs membership changes on the leader, one at a time.
pub(crate) struct ChangeRunner {
    pub(super) core: Arc<Core>,
    running: Locked<Option<Arc<RunningChange>>>,
    /// Held while deciding to raise the feature level, and while checking and adding a member. Each depends on the other not changing.
    pub(crate) level_lock: tokio::sync::Mutex<()>,
}

impl ChangeRunner {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        ChangeRunner {
            core,
            running: Locked::default(),
            level_lock: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.running().is_none()
    }

    pub(super) fn running(&self) -> MutexGuard<'_, Option<Arc<RunningChange>>> {
        self.running.lock()
    }

    /// Joins an identical running change, refuses the request if a different one is running, or starts the change.
    pub(super) async fn change_as_leader(
        self: &Arc<Self>,
        change: &MemberChange,
        leader_state: Leadership,
        deadline: Instant,
    ) -> ChangeResponse {
        let started = Instant::now();
        loop {
            let running = self.running().clone();
            if let Some(running) = running {
                if running.change == *change {
                    return running.wait(deadline).await;
                }
                if !cancels(&running.change, change) {
                    let detail = format!(
                        "only one change can run at a time, and another is in progress: {}",
                        running.progress()
                    );
                    return ChangeResponse::Done(refuse(Refusal::OtherChange, detail));
                }
                running.cancelled.send_replace(true);
                if let running @ ChangeResponse::Done(Err(MembershipError::StillRunning(_))) = running.wait(deadline).await {
                    return running;
                }
            }
            let Some(group) = probe_progress(&self.core).await else {
                return ChangeResponse::Retry;
            };
            let is_committed = is_settled(&self.core.raft.metrics().borrow_watched());
            match check::check(&group, change) {
                Ok(Verdict::AlreadyDone) if is_committed => return ChangeResponse::Done(Ok(())),
                // The change is only in the log, so another leader could undo it.
                Ok(Verdict::AlreadyDone) if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
                Ok(Verdict::AlreadyDone) => return ChangeResponse::Retry,
                Ok(Verdict::FinishFirst) => {
                    if let Err(response) = self.wait_while_joint(deadline).await {
                        return response;
                    }
                }
                Ok(Verdict::TransferFirst) => match transfer(&self.core, deadline.min(Instant::now() + TRANSFER_TIMEOUT), |_| true).await {
                    Ok(()) => return ChangeResponse::Retry,
                    Err(TransferError::Failed(reason)) => return ChangeResponse::Done(Err(MembershipError::Failed(reason))),
                    Err(error @ (TransferError::NoOtherVoter | TransferError::Deadline)) => {
                        let detail = format!("{change} needs another leader first: {error}; make sure that the other voters are caught up");
                        return ChangeResponse::Done(refuse(Refusal::QuorumAtRisk, detail));
                    }
                },
                Ok(Verdict::Proceed) => match self.start(change, leader_state) {
                    Some(running) => return running.wait(deadline).await,
                    // Another caller started a change first.
                    None => continue,
                },
                // A newly elected leader has not had a response from every member yet.
                Err(MembershipError::Refused {
                    refusal: Refusal::QuorumAtRisk | Refusal::NotCaughtUp,
                    ..
                }) if started.elapsed() < self.core.settings.election_timeout && Instant::now() < deadline => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Err(error) => return ChangeResponse::Done(Err(error)),
            }
        }
    }

    /// Waits until the group has left its joint configuration, or this member no longer leads. `finish_changes` takes the second step.
    async fn wait_while_joint(&self, deadline: Instant) -> Result<(), ChangeResponse> {
        let mut metrics = self.core.raft.server_metrics();
        let left = metrics.wait_until(|current| !current.state.is_leader() || current.membership_config.get_joint_config().len() == 1);
        match tokio::time::timeout_at(deadline, left).await {
            Ok(Ok(current)) if current.state.is_leader() => Ok(()),
            Ok(_) => Err(ChangeResponse::Retry),
            Err(_) => {
                let detail = "a change of the voters is in progress, and needs a majority of both the old and the new voters; try again";
                Err(ChangeResponse::Done(refuse(Refusal::OtherChange, detail.to_owned())))
            }
        }
    }

    fn start(self: &Arc<Self>, change: &MemberChange, leader_state: Leadership) -> Option<Arc<RunningChange>> {
        let mut slot = self.running();
        if slot.is_some() {
            return None;
        }
        tracing::info!(%change, "starting a membership change");
        let running = Arc::new(RunningChange {
            change: change.clone(),
            started_at: SystemTime::now(),
            stage: watch::Sender::new(match change {
                MemberChange::AddLearner(_) | MemberChange::Replace { .. } => Stage::Adding,
                MemberChange::Promote { .. } | MemberChange::Remove { .. } => Stage::Committing,
            }),
            result: watch::Sender::new(None),
            cancelled: watch::Sender::new(false),
        });
        *slot = Some(Arc::clone(&running));
        let task = runtime::spawn(Arc::clone(self).run(Arc::clone(&running), leader_state));
        self.core.track_tasks([task]);
        Some(running)
    }

    async fn run(self: Arc<Self>, running: Arc<RunningChange>, leader_state: Leadership) {
        let mut leadership = self.core.leadership.subscribe();
        let mut cancelled = running.cancelled.subscribe();
        let result = tokio::select! {
            biased;
            response = self.run_steps(&running) => response.unwrap_or_else(|refused| ChangeResponse::Done(Err(refused))),
            () = wait_until(&mut leadership, |current| !(current.is_leader && current.term == leader_state.term)) => ChangeResponse::Retry,
            _ = cancelled.wait_for(|cancelled| *cancelled) => ChangeResponse::Done(refuse(
                Refusal::OtherChange,
                format!("{} was cancelled: its new member is being removed", running.change),
            )),
        };
        tracing::info!(change = %running.change, ?result, "the membership change has ended");
        *self.running() = None;
        running.result.send_replace(Some(result));
    }

    async fn run_steps(&self, running: &RunningChange) -> Result<ChangeResponse, MembershipError> {
        match &running.change {
            MemberChange::AddLearner(new) => self.add(new).await,
            MemberChange::Promote { id } => self.commit(ChangeMembers::AddVoterIds(BTreeSet::from([*id]))).await,
            MemberChange::Remove { id } => {
                let voter = group_progress(&self.core).is_some_and(|group| group.is_voter(*id));
                let removed = BTreeSet::from([*id]);
                self.commit(if voter {
                    ChangeMembers::RemoveVoters(removed)
                } else {
                    ChangeMembers::RemoveNodes(removed)
                })
                .await
            }
            MemberChange::Replace { old, new } => {
                if group_progress(&self.core).is_some_and(|group| group.member(new.id).is_none()) {
                    let added = self.add(new).await?;
                    if !matches!(added, ChangeResponse::Done(Ok(()))) {
                        return Ok(added);
                    }
                }
                self.catch_up(running, *old, new.id).await?;
                running.stage.send_replace(Stage::Committing);
                self.commit(ChangeMembers::Batch(vec![
                    ChangeMembers::RemoveVoters(BTreeSet::from([*old])),
                    ChangeMembers::AddVoterIds(BTreeSet::from([new.id])),
                ]))
                .await
            }
        }
    }

    /// Adds a blank member as a learner, after verifying its identity at the address that the others will use. An id that has been in a
    /// group is never accepted again, because that member may have lost entries that it acknowledged.
    async fn add(&self, new: &MemberAddress) -> Result<ChangeResponse, MembershipError> {
        // The level check below must stay valid until the member is in the log, so the level must not be raised meanwhile.
        let _guard = self.level_lock.lock().await;
        let MemberAddress { id, name, peer, .. } = new;
        let identity = match self.core.transport.identify(peer, Instant::now() + IDENTIFY_TIMEOUT).await {
            Ok(identity) => identity,
            Err(error) => {
                let detail = format!("{name} does not respond at {peer}: {error}; start it first");
                return refuse(Refusal::Unreachable, detail);
            }
        };
        if identity.id != *id {
            let detail = format!("the member at {peer} is {} ({}), not {name} ({id})", identity.name, identity.id);
            return refuse(Refusal::Unreachable, detail);
        }
        if !identity.blank {
            let detail =
                format!("{name} ({id}) has been in a group already, and an id is never used again; start it with an empty data directory");
            return refuse(Refusal::NotBlank, detail);
        }
        // A quorum read includes any level that an earlier leader has raised.
        let Ok(point) = internal_read(&self.core, Instant::now() + IDENTIFY_TIMEOUT).await else {
            return Ok(ChangeResponse::Retry);
        };
        // A level below the floor is about to be raised.
        check::check_level(new, identity.levels, point.view.level().max(Level::FLOOR))?;
        self.commit(ChangeMembers::AddNodes(BTreeMap::from([(*id, new.into())]))).await
    }

    /// Waits until the learner can be promoted.
    async fn catch_up(&self, running: &RunningChange, old: u64, new: u64) -> Result<(), MembershipError> {
        let mut silent_since = Instant::now();
        loop {
            let Some(group) = group_progress(&self.core) else {
                // The loss of leadership ends the change.
                return std::future::pending().await;
            };
            running.stage.send_replace(Stage::CatchingUp {
                backlog: group.backlog(new),
            });
            let refused = match check::check_swap(&group, old, new) {
                // Check again before promoting, this time with a ping to every member.
                Ok(()) => {
                    let Some(group) = probe_progress(&self.core).await else { continue };
                    match check::check_swap(&group, old, new) {
                        Ok(()) => return Ok(()),
                        Err(refused) => refused,
                    }
                }
                Err(refused) => refused,
            };
            if group.is_live(new) {
                silent_since = Instant::now();
            } else if silent_since.elapsed() >= UNRESPONSIVE_TIMEOUT {
                return Err(refused);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Commits the change through openraft: in one step if all majorities of the old and the new voters overlap, otherwise through a joint
    /// configuration. A removed voter does not stay as a learner.
    async fn commit(&self, changes: ChangeMembers<u64, Member>) -> Result<ChangeResponse, MembershipError> {
        let until = Instant::now() + self.core.settings.election_timeout;
        loop {
            // Leave an unfinished joint configuration first. openraft would otherwise keep it, or add a third set of voters.
            let is_joint = self.core.raft.metrics().borrow_watched().membership_config.get_joint_config().len() > 1;
            let step = if is_joint { leave_joint() } else { changes.clone() };
            match self.core.raft.change_membership(step, false).await {
                Ok(_) if is_joint => {}
                Ok(_) => return Ok(ChangeResponse::Done(Ok(()))),
                // This leader's first entry, or the previous membership, is not committed yet.
                Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                ))) if Instant::now() < until => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_))) => {
                    return Ok(ChangeResponse::Retry);
                }
                Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                    let detail = format!("the membership cannot be changed now: {error}; try again");
                    return refuse(Refusal::OtherChange, detail);
                }
                Err(RaftError::APIError(error @ ClientWriteError::PreconditionFailed(_))) => {
                    return Err(MembershipError::Failed(error.to_string()));
                }
                Err(RaftError::Fatal(fatal)) => return Err(MembershipError::Failed(fatal.to_string())),
            }
        }
    }
}

/// An empty change of the voters, which makes openraft leave a joint configuration.
pub(super) fn leave_joint() -> ChangeMembers<u64, Member> {
    ChangeMembers::AddVoterIds(BTreeSet::new())
}

/// Removing the new member of a running replacement cancels the replacement.
fn cancels(running: &MemberChange, requested: &MemberChange) -> bool {
    match (running, requested) {
        (MemberChange::Replace { new, .. }, MemberChange::Remove { id }) => new.id == *id,
        _ => false,
    }
}
