//! Executes a [`MemberChange`] with one admin request.

use std::time::Instant;

use kvfleet_api::admin::NewMember;
use kvfleet_client::admin;
use kvfleet_crds::{conditions::Reason, names::PORT_PEER};

use super::rejections::RejectionBackoff;
use crate::{
    cluster::{
        observe::{Member, Observed, members::primary},
        plan::membership::{Action, MemberChange},
        validate::Validated,
    },
    error::Error,
};

/// Sends the request, unless the backoff after an earlier rejection is still active.
///
/// # Errors
/// [`Error::Pending`] for a temporary rejection, and [`Error::Halted`] for one that waiting does not resolve.
pub async fn execute(
    validated: &Validated,
    observed: &Observed,
    rejections: &mut RejectionBackoff,
    change: &MemberChange,
) -> Result<(), Error> {
    match &change.action {
        Action::Wait(_) => return Ok(()),
        Action::Halt(message) => {
            return Err(Error::Halted {
                reason: Reason::FOREIGN_VOLUMES,
                message: message.clone(),
            });
        }
        Action::AddLearner { .. } | Action::Promote { .. } | Action::Remove { .. } | Action::Release { .. } | Action::Replace { .. } => {}
    }

    let Some((leader, _)) = primary(observed) else {
        return Err(Error::Pending("the membership change waits for a primary".to_owned()));
    };
    if let Some(rejection) = rejections.active(&change.action, &leader.pod, Instant::now()) {
        return Err(rejection);
    }

    match send_request(validated, observed, leader, &change.action).await? {
        Ok(()) => {
            rejections.reset();
            tracing::info!(
                namespace = validated.namespace,
                cluster = validated.names.cluster(),
                change = %change.action,
                "changed the group's membership"
            );
            Ok(())
        }
        Err(error) => {
            tracing::info!(
                namespace = validated.namespace,
                cluster = validated.names.cluster(),
                change = %change.action,
                error = %crate::error::chain(&error),
                "the membership change was rejected"
            );
            Err(rejections.record(&change.action, &leader.pod, &error, Instant::now()))
        }
    }
}

async fn send_request(
    validated: &Validated,
    observed: &Observed,
    leader: &Member,
    action: &Action,
) -> Result<Result<(), admin::Error>, Error> {
    let target = match action {
        Action::Release { pod } => observed.members.iter().find(|member| member.pod == *pod).unwrap_or(leader),
        _ => leader,
    };
    let Some((admin, address)) = observed.admin_for(target) else {
        return Err(Error::Pending(format!("{action}: {} has no address", target.pod)));
    };
    let new_member = |pod: &str, id: u64| NewMember {
        id,
        name: pod.to_owned(),
        peer: format!("{}:{PORT_PEER}", validated.names.pod_host(&validated.namespace, pod)),
    };
    Ok(match action {
        Action::Wait(_) | Action::Halt(_) => Ok(()),
        Action::Release { .. } => admin.release(address).await.map(drop),
        Action::AddLearner { pod, id } => admin.add_member(address, &new_member(pod, *id)).await.map(drop),
        Action::Promote { pod: _, id } => admin.promote(address, *id).await.map(drop),
        Action::Remove { pod: _, id } => admin.remove_member(address, *id).await.map(drop),
        Action::Replace { pod, old, new: id } => admin.replace_member(address, *old, &new_member(pod, *id)).await.map(drop),
    })
}
