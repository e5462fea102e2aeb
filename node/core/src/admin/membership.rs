//! Handlers that add, promote, replace and remove members, under `/admin/members`.
//!
//! Any member accepts these requests, and the leader executes them. All are idempotent: a change that is already in effect is reported as
//! done.

use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
    http::StatusCode,
};
use kvfleet_api::{
    Code,
    admin::{MemberAddress, MembersChanged, NewMember},
};

use super::{context::AdminContext, failure};
use crate::{
    protocol::{json, problem::Failure},
    raft::{MemberChange, MembershipError, MembershipRefusal},
};

/// Maximum length of a name or address: 253 characters for a DNS name, plus six for a port.
const MAX_TEXT_BYTES: usize = 260;

type ChangeResult = Result<(StatusCode, Json<MembersChanged>), Failure>;

/// Adds a learner. Responds with 202, because it still has to catch up.
pub(super) async fn add(State(member): State<AdminContext>, body: Bytes) -> ChangeResult {
    let new = parse_new_member(&body)?;
    let (_, Json(mut changed)) = change(&member, MemberChange::AddLearner(new)).await?;
    if changed.done {
        changed.note = Some(
            "the member is a learner and is catching up: GET /admin/members on the leader shows its lag; promote it when it has caught up"
                .to_owned(),
        );
    }
    Ok((StatusCode::ACCEPTED, Json(changed)))
}

pub(super) async fn promote(State(member): State<AdminContext>, Path(id): Path<String>) -> ChangeResult {
    let id = parse_id(&id)?;
    change(&member, MemberChange::Promote { id }).await
}

pub(super) async fn remove(State(member): State<AdminContext>, Path(id): Path<String>) -> ChangeResult {
    let id = parse_id(&id)?;
    change(&member, MemberChange::Remove { id }).await
}

/// Responds with 202 while the new member catches up.
pub(super) async fn replace(State(member): State<AdminContext>, Path(old): Path<String>, body: Bytes) -> ChangeResult {
    let old = parse_id(&old)?;
    let new = parse_new_member(&body)?;
    change(&member, MemberChange::Replace { old, new }).await
}

async fn change(member: &AdminContext, change: MemberChange) -> ChangeResult {
    let pending = match member.group.change_members(change, member.deadline()).await {
        Ok(()) => None,
        Err(MembershipError::StillRunning(progress)) => Some(progress),
        Err(error) => return Err(membership_failure(error)),
    };
    let voters = member.group.status().members.iter().filter(|member| member.voter).count();
    let done = pending.is_none();
    let changed = MembersChanged {
        done,
        voters: u32::try_from(voters).unwrap_or(u32::MAX),
        note: pending.or_else(|| even_voters_note(voters)),
    };
    Ok((if done { StatusCode::OK } else { StatusCode::ACCEPTED }, Json(changed)))
}

/// Returns a warning if the number of voters is even, which should only be temporary.
fn even_voters_note(voters: usize) -> Option<String> {
    (voters > 0 && voters.is_multiple_of(2)).then(|| {
        format!(
            "{voters} voters survive the loss of {}, as {} do: add or remove one more",
            (voters - 1) / 2,
            voters - 1
        )
    })
}

fn parse_id(id: &str) -> Result<u64, Failure> {
    id.parse().map_err(|_| {
        let detail = format!("`{id}` is not a member id (a decimal number up to 2^64-1)");
        Failure::new(Code::InvalidParameter, detail).pointer("id")
    })
}

fn parse_new_member(body: &Bytes) -> Result<MemberAddress, Failure> {
    let NewMember { id, name, peer } = json::parse(&json::to_utf8(body.clone())?)?;
    let invalid = |pointer: &str, detail: &str| Err(Failure::new(Code::InvalidBody, detail).pointer(pointer));
    if id == 0 {
        return invalid("/id", "0 is not a member id; GET /admin/members on the new member shows its id");
    }
    if name.is_empty() || name.len() > MAX_TEXT_BYTES {
        return invalid("/name", "the name must have between 1 and 260 characters");
    }
    let port = peer
        .rsplit_once(':')
        .filter(|(host, _)| !host.is_empty())
        .map(|(_, port)| port.parse::<u16>());
    if peer.len() > MAX_TEXT_BYTES || !matches!(port, Some(Ok(_))) {
        return invalid("/peer", "the peer address must be host:port");
    }
    Ok(MemberAddress {
        id,
        name,
        peer,
        voter: false,
    })
}

fn membership_failure(error: MembershipError) -> Failure {
    match error {
        MembershipError::Refused { refusal, detail } => {
            let Failure(mut problem) = failure::conflict(detail);
            // These can resolve with time, or when a member comes back.
            problem.retryable = matches!(
                refusal,
                MembershipRefusal::QuorumAtRisk
                    | MembershipRefusal::NotCaughtUp
                    | MembershipRefusal::OtherChange
                    | MembershipRefusal::Unreachable
            );
            Failure(problem)
        }
        MembershipError::StillRunning(detail) => Failure::new(Code::DeadlineExceeded, detail),
        MembershipError::NoLeader => Failure::new(Code::NoLeader, "the shard has no leader that can change its members; try again"),
        MembershipError::Draining => Failure::new(Code::Draining, "this member is shutting down; try another one"),
        MembershipError::Failed(reason) => failure::internal(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn even_voter_count_adds_a_note() {
        assert_eq!(even_voters_note(3), None);
        assert_eq!(
            even_voters_note(4).as_deref(),
            Some("4 voters survive the loss of 1, as 3 do: add or remove one more")
        );
        assert!(even_voters_note(2).is_some_and(|note| note.contains("loss of 0, as 1 do")));
    }

    #[test]
    fn new_member_requires_id_name_and_address() {
        let parsed = |text: &'static str| parse_new_member(&Bytes::from_static(text.as_bytes()));
        let member = parsed(r#"{"id": "18446744073709551615", "name": "m", "peer": "[::1]:7400"}"#).expect("a valid member");
        assert_eq!((member.id, member.voter), (u64::MAX, false));
        for (text, pointer) in [
            (r#"{"id": 5, "name": "m", "peer": "m:1"}"#, "/id"),
            (r#"{"id": "0", "name": "m", "peer": "m:1"}"#, "/id"),
            (r#"{"id": "5", "name": "", "peer": "m:1"}"#, "/name"),
            (r#"{"id": "5", "name": "m", "peer": "m"}"#, "/peer"),
            (r#"{"id": "5", "name": "m", "peer": ":1"}"#, "/peer"),
            (r#"{"id": "5", "name": "m", "peer": "m:70000"}"#, "/peer"),
            (r#"{"id": "5", "name": "m", "peer": "m:1", "voter": true}"#, "/voter"),
        ] {
            let Failure(problem) = parsed(text).expect_err(text);
            assert_eq!(problem.pointer.as_deref(), Some(pointer), "{text}");
        }
        assert!(parse_id("x").is_err());
    }

    /// Every refusal is a 409. Transient ones are retryable.
    #[test]
    fn refusals_are_conflicts() {
        for (refusal, retryable) in [(MembershipRefusal::NotCaughtUp, true), (MembershipRefusal::LastVoter, false)] {
            let detail = "why".to_owned();
            let Failure(problem) = membership_failure(MembershipError::Refused { refusal, detail });
            assert_eq!((problem.status, problem.retryable), (409, retryable));
        }
    }
}
