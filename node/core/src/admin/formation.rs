//! Handlers for forming the group (`POST /admin/membership/initialize`) and moving leadership (`POST /admin/leadership/transfer`).

use axum::{
    body::Bytes,
    extract::{RawQuery, State},
    http::StatusCode,
};
use kvfleet_api::{Code, admin::Initialize};

use super::{context::AdminContext, failure};
use crate::{
    protocol::{json, problem::Failure},
    raft::InitializeError,
};

/// Forms the group. This member must be the bootstrap member and blank. Repeating the same request succeeds.
pub(super) async fn initialize(State(member): State<AdminContext>, body: Bytes) -> Result<StatusCode, Failure> {
    let Initialize {
        cluster_id,
        bootstrap,
        members,
    } = json::parse(&json::to_utf8(body)?)?;
    let invalid = |pointer: &str, detail: &str| Err(Failure::new(Code::InvalidBody, detail).pointer(pointer));
    if cluster_id.parse() != Ok(member.identity.cluster) {
        let detail = format!("this member belongs to cluster {}, not {cluster_id}", member.identity.cluster);
        return Err(failure::conflict(detail));
    }
    if bootstrap != member.identity.member {
        let detail = format!(
            "this member is {}, not {bootstrap}: send the request to the member with that id",
            member.identity.member
        );
        return Err(failure::conflict(detail));
    }
    if !members.iter().any(|listed| listed.id == bootstrap) {
        return invalid("/members", "the bootstrap member is not among the members");
    }
    if let Some(position) = members.iter().position(|listed| !listed.voter) {
        return invalid(&format!("/members/{position}/voter"), "a group is formed of voters only");
    }
    let duplicate = members
        .iter()
        .enumerate()
        .find(|(position, current)| members.iter().take(*position).any(|other| other.id == current.id));
    if let Some((position, _)) = duplicate {
        return invalid(&format!("/members/{position}/id"), "each member needs a unique id");
    }
    match member.group.initialize(members).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(error @ InitializeError::Failed(_)) => Err(failure::internal(error.to_string())),
        Err(error) => Err(failure::conflict(error.to_string())),
    }
}

/// Transfers leadership to an up-to-date voter, and responds once the new leader is known. Does nothing on a follower.
///
/// `?to=ID,ID` limits the candidates.
pub(super) async fn transfer(State(member): State<AdminContext>, RawQuery(query): RawQuery) -> Result<StatusCode, Failure> {
    let targets = query
        .as_deref()
        .unwrap_or_default()
        .split('&')
        .find_map(|pair| pair.strip_prefix("to="));
    let result = match targets {
        Some(targets) => {
            let voters: Result<Vec<u64>, _> = targets.split(',').map(str::parse).collect();
            let voters = voters.map_err(|_| Failure::new(Code::InvalidParameter, "`to` must be member ids, separated by commas"))?;
            member.group.transfer_leadership_to(&voters, member.deadline()).await
        }
        None => member.group.transfer_leadership(member.deadline()).await,
    };
    match result {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(error) => Err(failure::conflict(error.to_string())),
    }
}
