//! Polls the members, and derives the leader and the membership from their reports. Draws no conclusion from a missing response.

use std::{net::SocketAddr, time::Duration};

use kvfleet_api::admin::{MemberInfo, MemberReport, MemberState, Role};
use kvfleet_client::admin::{self, AdminClient};

use super::{LoadedAccess, Member, Observed, PollError};
use crate::error::chain;

/// Long enough for a live member, and short enough that a dead one does not delay the role label.
const POLL_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Requests one member's status report.
pub async fn poll(client: Result<&AdminClient, &str>, pod: &str, address: Option<SocketAddr>) -> Result<MemberReport, PollError> {
    let Some(address) = address else {
        return Err(PollError::NoResponse("its pod does not exist or has no address".to_owned()));
    };
    let admin = client.map_err(|cause| PollError::NotPolled(cause.to_owned()))?;
    let poll_error = match tokio::time::timeout(POLL_TIMEOUT, admin.members(address)).await {
        // The address may have been reassigned to another pod of the same cluster.
        Ok(Ok(report)) if report.name == pod => return Ok(report),
        Ok(Ok(report)) => PollError::NoResponse(format!("{} responds at its address", report.name)),
        Ok(Err(error @ admin::Error::Tls(_))) => PollError::NotPolled(chain(&error)),
        Ok(Err(error)) => PollError::NoResponse(chain(&error)),
        Err(_) => PollError::NoResponse(format!("no response within {} ms", POLL_TIMEOUT.as_millis())),
    };
    tracing::debug!(pod, %address, ?poll_error, "cannot poll the member");
    Err(poll_error)
}

/// Requests the access files that a member uses.
pub async fn poll_access(admin: &AdminClient, address: SocketAddr) -> LoadedAccess {
    match tokio::time::timeout(POLL_TIMEOUT, admin.access(address)).await {
        Ok(Ok(files)) => LoadedAccess::Files(Box::new(files)),
        Ok(Err(_)) | Err(_) => LoadedAccess::Unknown,
    }
}

/// Returns the leader and its term. A member counts as the leader if it reports that role, or if it did not respond and a majority of the
/// responding members name it. Of two leaders, the higher term wins.
pub fn primary(observed: &Observed) -> Option<(&Member, u64)> {
    let reports = || {
        let reports = observed.members.iter().filter_map(|member| Some((member, member.report.as_ref()?)));
        reports.filter(|(_, report)| report.state == MemberState::Member)
    };
    let self_reported = reports().filter_map(|(member, report)| (report.role == Some(Role::Primary)).then_some((member, report.term)));
    let by_majority = reports().filter_map(|(_, report)| {
        let leader = report.leader.as_ref()?;
        let votes =
            reports().filter(|(_, other)| other.term == report.term && other.leader.as_ref().is_some_and(|named| named.id == leader.id));
        // If the member responded, only its own report counts.
        let member = observed
            .members
            .iter()
            .find(|member| member.pod == leader.name && member.report.is_none())?;
        (votes.count() * 2 > reports().count()).then_some((member, report.term))
    });
    by_majority.chain(self_reported).max_by_key(|(_, term)| *term)
}

/// Whether a majority of the voters follows the primary. A primary that is cut off keeps its role for a while, and a lone follower keeps
/// naming a lost one.
pub fn is_primary_confirmed(observed: &Observed) -> bool {
    let Some((leader, term)) = primary(observed) else {
        return false;
    };
    let follows = |voter: &&MemberInfo| {
        let mut reports = observed.members.iter().filter_map(|member| member.report.as_ref());
        let report = reports.find(|report| report.id == voter.id && report.state == MemberState::Member && report.term == term);
        report
            .and_then(|report| report.leader.as_ref())
            .is_some_and(|named| named.name == leader.pod)
    };

    let voters = || membership(observed).unwrap_or_default().iter().filter(|member| member.voter);
    voters().filter(follows).count() * 2 > voters().count()
}

/// Returns the version of the responding members, if they all run the same.
pub fn version(observed: &Observed) -> Option<String> {
    let mut versions = observed.members.iter().filter_map(|member| Some(&member.report.as_ref()?.version));
    let first = versions.next()?;
    versions.all(|version| version == first).then(|| first.clone())
}

pub fn none_responded(observed: &Observed) -> bool {
    observed.members.iter().all(|member| member.report.is_none())
}

/// Returns the membership that the leader reports or, without a leader, that of the most advanced responding member.
pub fn membership(observed: &Observed) -> Option<&[MemberInfo]> {
    let from_leader = primary(observed).and_then(|(leader, _)| leader.report.as_ref());
    let most_advanced = || {
        let reports = observed.members.iter().filter_map(|member| member.report.as_ref());
        reports
            .filter(|report| report.state == MemberState::Member)
            .max_by_key(|report| (report.term, report.last_log_index))
    };
    let members = from_leader.or_else(most_advanced)?.members.as_slice();
    (!members.is_empty()).then_some(members)
}

/// Whether the leader supports a higher feature level, and has not reported anything that holds it back.
pub fn is_level_raise_pending(observed: &Observed) -> bool {
    let leader = primary(observed).and_then(|(leader, _)| leader.report.as_ref());
    leader
        .is_some_and(|leader| leader.level.is_some_and(|level| level < leader.supported_levels.highest) && leader.level_held_by.is_empty())
}
