//! Taking a new member in. In: its wish, with a join token or with the place of a member that was released. Out: it votes, or why not.
//! Absent: the change of members itself (`change`).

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

/// Says what a join token says, or why it lets no member in.
pub type JoinTokenVerifier = Box<dyn Fn(&str) -> Result<JoinClaims, String> + Send + Sync>;

/// Lets members in.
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
        // The first one stays: there is one set of keys.
        let _ = self.verifier.set(verifier);
    }

    /// Takes a new member in. May be asked for again and again.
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

    /// The log decides which member the token lets in, before any is let in: so it works once, whichever member leads and whichever has left since. The
    /// member that it is for may show it again, after a crash on its way.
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
        // A newcomer that was lost in its turn while it caught up: its name and address would stand in the way permanently.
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
