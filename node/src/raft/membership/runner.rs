//! A change, carried out by the leader. In: a change that keeps the rules. Out: its outcome, to every caller that asked for it, and how far it
//! is. Absent: what happens when leadership is lost halfway: the caller asks the next leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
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
};
use crate::{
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
};

/// How long a member may take to say who it is.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long handing over may take before the removal of the leader is refused.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that is silent for this long while it should catch up holds no caller up any longer.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks at how far a member is.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a change is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// A new learner is being made known.
    Adding,
    /// It lacks this.
    CatchingUp { backlog: Backlog },
    /// The voters are being changed.
    Committing,
}

/// A change under way.
pub(super) struct RunningChange {
    pub(super) change: MemberChange,
    pub(super) started_at: SystemTime,
    pub(super) stage: watch::Sender<Stage>,
    result: watch::Sender<Option<ChangeResponse>>,
    /// Set when its new member is to be removed instead.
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
        format!("{} goes on since {seconds} s: {stage}; GET /admin/members follows it", self.change)
    }

    /// The end, or a progress report at the deadline.
    async fn wait(&self, deadline: Instant) -> ChangeResponse {
        let mut result = self.result.subscribe();
        match tokio::time::timeout_at(deadline, result.wait_for(Option::is_some)).await {
            Ok(result) => result.ok().and_then(|result| result.clone()).unwrap_or(ChangeResponse::Retry),
            Err(_) => ChangeResponse::Done(Err(MembershipError::StillRunning(self.progress()))),
        }
    }
}

/// The changes of members that this member carries out while it leads, one at a time.
pub(crate) struct ChangeRunner {
    pub(super) core: Arc<Core>,
    running: Mutex<Option<Arc<RunningChange>>>,
    /// Held while it is decided whether the level is raised, and while a new member is looked at and taken in: the one counts on the other.
    pub(crate) level_lock: tokio::sync::Mutex<()>,
}

impl ChangeRunner {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        ChangeRunner {
            core,
            running: Mutex::default(),
            level_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Whether no change runs.
    pub(crate) fn is_idle(&self) -> bool {
        self.running().is_none()
    }

    pub(super) fn running(&self) -> MutexGuard<'_, Option<Arc<RunningChange>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// On the leader: joins the same change, refuses another one, or begins.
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
                    let detail = format!("another change runs, and there is one at a time: {}", running.progress());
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
            match check::check(&group, change) {
                Ok(Verdict::AlreadyDone) => return ChangeResponse::Done(Ok(())),
                Ok(Verdict::TransferFirst) => match transfer(&self.core, deadline.min(Instant::now() + TRANSFER_TIMEOUT), |_| true).await {
                    Ok(()) => return ChangeResponse::Retry,
                    Err(TransferError::Failed(reason)) => return ChangeResponse::Done(Err(MembershipError::Failed(reason))),
                    Err(error @ (TransferError::NoOtherVoter | TransferError::Deadline)) => {
                        let detail = format!("{change} needs another leader first: {error}; see that the other voters are caught up");
                        return ChangeResponse::Done(refuse(Refusal::QuorumAtRisk, detail));
                    }
                },
                Ok(Verdict::Proceed) => match self.start(change, leader_state) {
                    Some(running) => return running.wait(deadline).await,
                    // Another caller was quicker.
                    None => continue,
                },
                // A leader that has just been elected has not heard every member yet.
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

    fn start(self: &Arc<Self>, change: &MemberChange, leader_state: Leadership) -> Option<Arc<RunningChange>> {
        let mut slot = self.running();
        if slot.is_some() {
            return None;
        }
        tracing::info!(%change, "changing the members");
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
                format!("{} was given up: its new member is removed", running.change),
            )),
        };
        tracing::info!(change = %running.change, ?result, "the change of members has ended");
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
                // No caller may stop it here any more, so it is not said to be giving up either.
                running.stage.send_replace(Stage::Committing);
                self.commit(ChangeMembers::Batch(vec![
                    ChangeMembers::RemoveVoters(BTreeSet::from([*old])),
                    ChangeMembers::AddVoterIds(BTreeSet::from([new.id])),
                ]))
                .await
            }
        }
    }

    /// Makes a blank member known as a learner. It is asked who it is, at the address that the others will use: an id that was in a group
    /// before is never taken again, because a member that bears it may have lost what it once acknowledged.
    async fn add(&self, new: &MemberAddress) -> Result<ChangeResponse, MembershipError> {
        // What is found here must hold until the member is in the log: the level is not raised meanwhile.
        let _guard = self.level_lock.lock().await;
        let MemberAddress { id, name, peer, .. } = new;
        let identity = match self.core.transport.identify(peer, Instant::now() + IDENTIFY_TIMEOUT).await {
            Ok(identity) => identity,
            Err(error) => {
                let detail = format!("{name} does not answer at {peer}: {error}; start it first");
                return refuse(Refusal::Unreachable, detail);
            }
        };
        if identity.id != *id {
            let detail = format!("at {peer} there is {} ({}), not {name} ({id})", identity.name, identity.id);
            return refuse(Refusal::Unreachable, detail);
        }
        if !identity.blank {
            let detail =
                format!("{name} ({id}) has been in a group already, and an id is never used again; start it with an empty data directory");
            return refuse(Refusal::NotBlank, detail);
        }
        // A level that an earlier leader has raised is in what a quorum says is committed.
        let Ok(point) = internal_read(&self.core, Instant::now() + IDENTIFY_TIMEOUT).await else {
            return Ok(ChangeResponse::Retry);
        };
        check::check_level(new, identity.levels, point.view.level())?;
        self.commit(ChangeMembers::AddNodes(BTreeMap::from([(*id, new.into())]))).await
    }

    /// Waits until the learner may vote.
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
                // Once more, now that it would be: this time every member is asked.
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

    /// Has openraft write it: for voters a joint configuration, then the new one alone. A member that is in neither any more is forgotten.
    async fn commit(&self, changes: ChangeMembers<u64, Member>) -> Result<ChangeResponse, MembershipError> {
        let until = Instant::now() + self.core.settings.election_timeout;
        let mut metrics = self.core.raft.metrics();
        loop {
            metrics.borrow_and_update();
            match self.core.raft.change_membership(changes.clone(), false).await {
                Ok(_) => return Ok(ChangeResponse::Done(Ok(()))),
                // A membership of the leader before this one is not committed yet; it will be, with this leader's first entry.
                Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_))))
                    if Instant::now() < until =>
                {
                    let _ = tokio::time::timeout_at(until, metrics.changed()).await;
                }
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_))) => {
                    return Ok(ChangeResponse::Retry);
                }
                Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                    let detail = format!("the membership cannot be changed now: {error}; ask again");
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

/// Removing the member that a replacement waits for ends the replacement.
fn cancels(running: &MemberChange, requested: &MemberChange) -> bool {
    match (running, requested) {
        (MemberChange::Replace { new, .. }, MemberChange::Remove { id }) => new.id == *id,
        _ => false,
    }
}
