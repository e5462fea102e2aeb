//! Admits a blank member that presents a join token or replaces a released voter.

use std::sync::{Arc, OnceLock};

use kvfleet_api::{admin::MemberAddress, token::JoinClaims};
use tokio::time::Instant;

use super::runner::ChangeRunner;
use crate::{
    raft::{
        engine::encoding::{JoinCredential, JoinRequest, JoinResponse, MemberChange},
        error::{MembershipError, MembershipRefusal},
        leadership::status::GroupStatus,
        write::{forward_budget::ForwardCost, propose::WriteRouter},
    },
    state::{Command, Response},
};

/// Verifies a join token. Returns its claims, or the reason why it is invalid.
pub type JoinTokenVerifier = Box<dyn Fn(&str) -> Result<JoinClaims, String> + Send + Sync>;

pub(crate) struct JoinHandler {
    writes: Arc<WriteRouter>,
    changes: Arc<ChangeRunner>,
    verifier: OnceLock<JoinTokenVerifier>,
}

impl JoinHandler {
    pub(crate) fn new(writes: Arc<WriteRouter>, changes: Arc<ChangeRunner>) -> Self {
        JoinHandler {
            writes,
            changes,
            verifier: OnceLock::new(),
        }
    }

    pub(crate) fn set_verifier(&self, verifier: JoinTokenVerifier) {
        // The first verifier is kept: there is only one set of keys.
        let _ = self.verifier.set(verifier);
    }

    /// Adds a new member as a voter. Idempotent.
    pub(crate) async fn join(&self, request: JoinRequest, deadline: Instant) -> JoinResponse {
        let JoinRequest {
            credential,
            member: joiner,
        } = request;
        match credential {
            JoinCredential::Replaces(replaces) => self.replace(replaces, joiner, deadline).await,
            JoinCredential::Token(token) => self.join_with_token(&token, joiner, deadline).await,
        }
    }

    /// The token is bound to a member id in the log before any member is added, so it admits only one member, regardless of leader changes
    /// and removals. That member may present it again after a crash.
    async fn join_with_token(&self, token: &str, joiner: MemberAddress, deadline: Instant) -> JoinResponse {
        let Some(verifier) = self.verifier.get() else {
            return JoinResponse::NoLeader;
        };
        let JoinClaims { jti: token, exp, .. } = match verifier(token) {
            Ok(claims) => claims,
            Err(reason) => return JoinResponse::Rejected(reason),
        };
        let id = joiner.id;
        let spend = Command::SpendToken {
            token,
            member: id,
            expires_at_ms: exp.saturating_mul(1_000),
        };
        match self.writes.propose(spend, ForwardCost::default(), deadline).await {
            Ok(Response::TokenSpent { member }) if member == id => {}
            Ok(Response::TokenSpent { member }) => {
                return JoinResponse::Rejected(format!(
                    "the join token has been used, by member {member}, and this is member {id}; make another with `kvnode join-token`"
                ));
            }
            Ok(_) | Err(_) => return JoinResponse::NoLeader,
        }
        match self.changes.change_members(MemberChange::AddLearner(joiner), deadline).await {
            Ok(()) => {}
            Err(MembershipError::Refused {
                refusal: MembershipRefusal::IdTaken | MembershipRefusal::AddressTaken | MembershipRefusal::NotBlank,
                detail,
            }) => return JoinResponse::Rejected(detail),
            Err(error) => return to_response(error),
        }
        match self.changes.change_members(MemberChange::Promote { id }, deadline).await {
            Ok(()) => JoinResponse::Done,
            Err(error) => to_response(error),
        }
    }

    async fn replace(&self, replaces: u64, joiner: MemberAddress, deadline: Instant) -> JoinResponse {
        // Remove learners of the same name that were lost while catching up. Their name and address would block the replacement forever.
        let is_stale = |member: &MemberAddress| !member.voter && member.id != joiner.id && member.name == joiner.name;
        for MemberAddress { id, .. } in self.members().into_iter().filter(is_stale) {
            if let Err(error) = self.changes.change_members(MemberChange::Remove { id }, deadline).await {
                return to_response(error);
            }
        }
        let change = MemberChange::Replace {
            old: replaces,
            new: joiner,
        };
        let has_left = || !self.members().iter().any(|member| member.id == replaces);
        match self.changes.change_members(change, deadline).await {
            Ok(()) => JoinResponse::Done,
            Err(MembershipError::Refused { refusal, .. }) if refusal == MembershipRefusal::NoSuchMember && has_left() => {
                JoinResponse::NothingToReplace
            }
            Err(error) => to_response(error),
        }
    }

    fn members(&self) -> Vec<MemberAddress> {
        GroupStatus::of(&self.changes.core).members
    }
}

fn to_response(error: MembershipError) -> JoinResponse {
    match error {
        MembershipError::Refused { detail, .. } => JoinResponse::RetryLater(detail),
        MembershipError::StillRunning(progress) => JoinResponse::RetryLater(progress),
        MembershipError::NoLeader | MembershipError::Draining | MembershipError::Failed(_) => JoinResponse::NoLeader,
    }
}
