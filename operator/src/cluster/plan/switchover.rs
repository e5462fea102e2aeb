//! Decides on `spec.maintenance.switchover`: whether leadership is transferred, and the result that status records.
//!
//! A recorded result is final for as long as the request stays in the spec. So a refused request does not run when its obstacle is gone,
//! and no request runs in a later group that reaches the same term.

use std::fmt;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::SignedDuration};
use kvfleet_crds::cluster::{Formation, Switchover, SwitchoverPhase, SwitchoverStatus};

use super::group::GroupView;
use crate::cluster::observe::{Member, Observed, members::primary};
use crate::cluster::shard::shard;

/// A request that is not complete after this long is refused, because each attempt can pause writes.
const TIMEOUT: SignedDuration = SignedDuration::from_secs(20);

/// A leadership transfer that the spec requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The primary's pod.
    pub from: String,
    /// The pod that the request names.
    pub to: Option<String>,
    /// The ids of the members that may take over.
    pub candidates: Vec<u64>,
}

impl fmt::Display for Transfer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to = self.to.as_deref().unwrap_or("another voter");
        write!(formatter, "transferring leadership from {} to {to}", self.from)
    }
}

enum Progress {
    AwaitPrimary,
    Transfer(Transfer),
    Completed(String),
}

/// Returns the transfer to execute now.
pub fn next(observed: &Observed) -> Option<Transfer> {
    decide(observed)?.1
}

/// Returns the status of the request, if this shard reports it.
pub fn status(observed: &Observed) -> Option<SwitchoverStatus> {
    Some(decide(observed)?.0)
}

fn decide(observed: &Observed) -> Option<(SwitchoverStatus, Option<Transfer>)> {
    let request = observed.cluster.spec.maintenance.switchover.as_ref()?;
    // Shard 0 reports a request for a shard that does not exist.
    let is_for_sibling = observed.siblings.iter().any(|other| other.shard == request.shard);
    if request.shard != observed.shard && (observed.shard > 0 || is_for_sibling) {
        return None;
    }
    let recorded = shard(&observed.status).and_then(|shard| shard.switchover.clone());
    let mut status = recorded.filter(|status| status.request == *request).unwrap_or(SwitchoverStatus {
        request: request.clone(),
        phase: SwitchoverPhase::Accepted,
        message: "waiting for a response from the primary".to_owned(),
        requested_at: Time(observed.now),
        from: None,
    });
    if status.phase != SwitchoverPhase::Accepted {
        return Some((status, None));
    }
    match progress(observed, request, status.from.as_deref()) {
        Err(reason) => {
            status.phase = SwitchoverPhase::Refused;
            status.message = reason;
        }
        Ok(Progress::Completed(result)) => {
            status.phase = SwitchoverPhase::Completed;
            status.message = result;
        }
        Ok(_) if observed.now.duration_since(status.requested_at.0) > TIMEOUT => {
            status.phase = SwitchoverPhase::Refused;
            status.message = format!("timed out after {} s while {}", TIMEOUT.as_secs(), status.message);
        }
        Ok(Progress::AwaitPrimary) => {}
        Ok(Progress::Transfer(transfer)) => {
            status.from = Some(transfer.from.clone());
            status.message = transfer.to_string();
            return Some((status, Some(transfer)));
        }
    }
    Some((status, None))
}

/// `from` is the primary that an earlier reconcile has asked to step down. The error is the reason for a refusal.
fn progress(observed: &Observed, request: &Switchover, from: Option<&str>) -> Result<Progress, String> {
    check_shard(observed, request)?;
    let Some((leader, term)) = primary(observed) else {
        return Ok(Progress::AwaitPrimary);
    };
    let leader = &leader.pod;
    let index = request.shard;
    if term != request.term {
        let is_requested = |from| request.to.as_ref().map_or(leader != from, |to| to == leader);
        return match from {
            // A former primary has not noticed the election yet.
            Some(_) if term < request.term => Ok(Progress::AwaitPrimary),
            Some(from) if is_requested(from) => Ok(Progress::Completed(format!(
                "the primary of shard {index} changed from {from} to {leader}"
            ))),
            Some(_) => Err(format!("{leader} won the election for term {term} instead")),
            None => Err(format!(
                "shard {index} is in term {term}, not {}, and {leader} is its primary: request the switchover for the current term",
                request.term
            )),
        };
    }
    if request.to.as_ref() == Some(leader) {
        return Ok(Progress::Completed(format!("{leader} is already the primary of shard {index}")));
    }
    let Some(group) = GroupView::of(observed) else {
        return Ok(Progress::AwaitPrimary);
    };
    match candidates(observed, &group, leader, request) {
        Ok(candidates) => Ok(Progress::Transfer(Transfer {
            from: leader.clone(),
            to: request.to.clone(),
            candidates,
        })),
        // Members are briefly not ready while a transfer is in progress.
        Err(_) if from.is_some() => Ok(Progress::AwaitPrimary),
        Err(reason) => Err(reason),
    }
}

fn check_shard(observed: &Observed, request: &Switchover) -> Result<(), String> {
    let maintenance = &observed.cluster.spec.maintenance;
    let index = request.shard;
    if index != observed.shard {
        Err(format!("the cluster has no shard {index}: see status.shards"))
    } else if maintenance.paused {
        Err("the cluster is paused: set maintenance.paused to false first".to_owned())
    } else if observed.stop_required.is_some() {
        Err("the cluster must be upgraded first: see its condition Degraded".to_owned())
    } else if maintenance.hibernated {
        Err("the cluster is hibernated: set maintenance.hibernated to false first".to_owned())
    } else if observed.formation() != Formation::Formed {
        Err(format!("the group of shard {index} is not formed yet"))
    } else {
        Ok(())
    }
}

/// Returns the ids of the members that may take over from `leader`, or the reason why there is none.
fn candidates(observed: &Observed, group: &GroupView, leader: &str, request: &Switchover) -> Result<Vec<u64>, String> {
    if let Some(change) = &group.active_change {
        return Err(format!("a transfer would abort a membership change: {}", change.progress));
    }
    let is_target = |member: &&Member| member.pod != leader && request.to.as_ref().is_none_or(|to| *to == member.pod);
    let mut ids = Vec::new();
    let mut obstacles = Vec::new();
    for member in observed.members.iter().filter(is_target) {
        match successor_id(observed, group, member) {
            Ok(id) => ids.push(id),
            Err(obstacle) => obstacles.push(format!("{} {obstacle}", member.pod)),
        }
    }
    match &request.to {
        _ if !ids.is_empty() => Ok(ids),
        _ if !obstacles.is_empty() => Err(obstacles.join("; ")),
        Some(to) => Err(format!("{to} is not a member of shard {}", request.shard)),
        None => Err(format!("{leader} is the only member of shard {}", request.shard)),
    }
}

/// Returns the member's id if it can become the primary and stay it.
fn successor_id(observed: &Observed, group: &GroupView, member: &Member) -> Result<u64, &'static str> {
    if observed.cluster.spec.maintenance.fenced_members.contains(&member.pod) {
        return Err("is fenced: remove it from maintenance.fencedMembers first");
    }
    let report = member.report.as_ref().ok_or("is not ready: it does not respond")?;
    let voter = group.voters().find(|voter| voter.id == report.id).ok_or("is not a voter")?;
    if !voter.reachable || !voter.caught_up {
        Err("is behind the primary")
    } else if !report.ready || !member.pod_info.as_ref().is_some_and(|pod| pod.ready && !pod.deleting) {
        Err("is not ready")
    } else if observed.infra.cordoned.contains(&member.pod) {
        Err("is on a cordoned node")
    } else if report.disk.is_some_and(|disk| disk.room == 0) {
        Err("has no free disk space")
    } else {
        Ok(voter.id)
    }
}
