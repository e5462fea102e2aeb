//! The members by their own words: what one says of itself, and what all say of their group.
//!
//! In: the way to the members and their pods' addresses, then the reports. Out: a report or [`PollError`]; who leads, who belongs to the
//! group. Absent: any conclusion from silence.

use std::{net::SocketAddr, time::Duration};

use kvfleet_api::admin::{MemberReport, MemberInfo, MemberState, Role};
use kvfleet_client::admin::{self, AdminClient};

use super::{Member, Observed, PollError};
use crate::error::chain;

/// A member that is alive answers within this; one that is not must not hold up the role label.
const POLL_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Asks one member.
///
/// # Errors
/// Why there is no answer.
pub async fn poll(client: Result<&AdminClient, &str>, pod: &str, address: Option<SocketAddr>) -> Result<MemberReport, PollError> {
    let Some(address) = address else {
        return Err(PollError::NoResponse("its pod is not there or has no address".to_owned()));
    };
    let admin = client.map_err(|cause| PollError::NotPolled(cause.to_owned()))?;
    let poll_error = match tokio::time::timeout(POLL_TIMEOUT, admin.members(address)).await {
        // The address may have passed to another pod of the same cluster since.
        Ok(Ok(report)) if report.name == pod => return Ok(report),
        Ok(Ok(report)) => PollError::NoResponse(format!("{} answers at its address", report.name)),
        Ok(Err(error @ admin::Error::Tls(_))) => PollError::NotPolled(chain(&error)),
        Ok(Err(error)) => PollError::NoResponse(chain(&error)),
        Err(_) => PollError::NoResponse(format!("no answer within {} ms", POLL_TIMEOUT.as_millis())),
    };
    tracing::debug!(pod, %address, ?poll_error, "the member is not heard");
    Err(poll_error)
}

/// The member that leads, and its term: it says so, or its own answer is late and most of those that answer name it. Of two, the one of the
/// newer term: the other has not heard of it yet.
pub fn primary(observed: &Observed) -> Option<(&Member, u64)> {
    let reports = || {
        let reports = observed.members.iter().filter_map(|member| Some((member, member.report.as_ref()?)));
        reports.filter(|(_, report)| report.state == MemberState::Member)
    };
    let self_reported = reports().filter_map(|(member, report)| (report.role == Some(Role::Primary)).then_some((member, report.term)));
    let by_majority = reports().filter_map(|(_, report)| {
        let leader = report.leader.as_ref()?;
        let votes =
            reports().filter(|(_, other)| other.term == report.term && other.leader.as_ref().is_some_and(|by_majority| by_majority.id == leader.id));
        // One that answers speaks for itself.
        let member = observed
            .members
            .iter()
            .find(|member| member.pod == leader.name && member.report.is_none())?;
        (votes.count() * 2 > reports().count()).then_some((member, report.term))
    });
    by_majority.chain(self_reported).max_by_key(|(_, term)| *term)
}

/// The version that all members that answer run.
pub fn version(observed: &Observed) -> Option<String> {
    let mut versions = observed.members.iter().filter_map(|member| Some(&member.report.as_ref()?.version));
    let first = versions.next()?;
    versions.all(|version| version == first).then(|| first.clone())
}

/// Whether no member answered.
pub fn none_responded(observed: &Observed) -> bool {
    observed.members.iter().all(|member| member.report.is_none())
}

/// The members as the leader names them or, without one, as the most advanced of those that answer does.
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

/// Whether the leader knows a higher level and has found nothing yet that holds it.
pub fn is_level_raise_pending(observed: &Observed) -> bool {
    let leader = primary(observed).and_then(|(leader, _)| leader.report.as_ref());
    leader
        .is_some_and(|leader| leader.level.is_some_and(|level| level < leader.supported_levels.highest) && leader.level_held_by.is_empty())
}
