//! Joins a blank member to an existing group, with a join token or as the replacement of a lost member.
//!
//! The member to replace is recorded in `identity.json`, or is discovered as the group's member with the same name and a different id.
//! `raft` performs the membership change. The request is idempotent, so it is simply sent again after a crash.

use std::{path::PathBuf, time::Duration};

use kvfleet_api::admin::{MemberAddress, MemberState};
use kvfleet_node_core::{
    config::{Config, JoinToken, Mode},
    data_dir::{self, DataDir, MemberIdentity},
    peer::Transport,
    raft::{self, Group, GroupStatus, JoinCredential, JoinRequest, JoinResponse, ReleaseRequest, ReleaseResponse},
    standalone::discovery,
};
use tokio::time::Instant;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one join request. The leader catches the new member up in that time; if it needs longer, the request is retried.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Joiner {
    pub(super) group: Group,
    pub(super) transport: Transport,
    pub(super) config: Config,
    pub(super) path: PathBuf,
    pub(super) identity: MemberIdentity,
    /// The address to advertise to the group.
    pub(super) self_address: MemberAddress,
}

impl Joiner {
    /// Returns when the member is a voter, or has no way to join.
    pub(super) async fn run(self) {
        let Mode::Cluster {
            join_token, self_replace, ..
        } = &self.config.mode
        else {
            return;
        };
        let replaces = match self.identity.replaces {
            Some(replaces) => replaces,
            // A member that has lost its data and presents its spent token falls through to replacing its former self.
            None if let Some(token) = join_token
                && (self.join_with_token(token).await || !self_replace) =>
            {
                return;
            }
            None if *self_replace => match self.find_lost_member().await {
                Some(replaces) => replaces,
                None => return,
            },
            None => return,
        };
        tracing::info!(replaces, "requesting to replace a lost member");
        match self.join_until_voter(JoinCredential::Replaces(replaces)).await {
            None => tracing::info!(replaces, "replaced the lost member and became a voter"),
            Some(_) => tracing::warn!(replaces, "the lost member has left the group: nothing to replace"),
        }
        // Writes one small file without an await, so aborting the task cannot interrupt it.
        if let Err(error) = tokio::task::block_in_place(|| DataDir::set_replaces(&self.path, self.identity, None)) {
            tracing::warn!(%error, "identity.json still names the replaced member; the next start repeats the request");
        }
    }

    /// Joins as an additional voter. Returns false if the group rejects the token.
    async fn join_with_token(&self, JoinToken(token): &JoinToken) -> bool {
        if let Some(JoinResponse::Rejected(problem)) = self.join_until_voter(JoinCredential::Token(token.clone())).await {
            tracing::error!(problem, "the group does not let this member in");
            return false;
        }
        tracing::info!("joined the group as a voter");
        true
    }

    /// Retries until this member is a voter. Returns the response if it makes further retries pointless.
    async fn join_until_voter(&self, credential: JoinCredential) -> Option<JoinResponse> {
        let mut last_problem = None;
        while !self.is_voter(&self.group.status()) {
            match (self.request_join(credential.clone()).await, &credential) {
                (JoinResponse::Done, _) => {
                    // The leader has confirmed the promotion, but the local log may lag briefly.
                    let mut status = self.group.watch();
                    let _ = tokio::time::timeout(RETRY_INTERVAL, status.wait_for(|status| self.is_voter(status))).await;
                    continue;
                }
                (response @ JoinResponse::NothingToReplace, JoinCredential::Replaces(_))
                | (response @ JoinResponse::Rejected(_), JoinCredential::Token(_)) => {
                    return Some(response);
                }
                (JoinResponse::RetryLater(problem) | JoinResponse::Rejected(problem), _) => {
                    if last_problem.as_ref() != Some(&problem) {
                        tracing::warn!(problem, "not admitted to the group yet");
                    }
                    last_problem = Some(problem);
                }
                (JoinResponse::NothingToReplace | JoinResponse::NoLeader, _) => {}
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        None
    }

    fn is_voter(&self, status: &GroupStatus) -> bool {
        status
            .members
            .iter()
            .any(|member| member.id == self.self_address.id && member.voter)
    }

    /// Returns the id under which the group knows this blank member's name. Returns `None` if this member already belongs to the group, or
    /// if the id cannot be saved.
    async fn find_lost_member(&self) -> Option<u64> {
        let request = ReleaseRequest {
            old: None,
            name: self.config.name.clone(),
            check_only: false,
        };
        let mut last_problem = None;
        while self.group.status().state == MemberState::Blank {
            let addresses = discovery::peers(&self.config, &self.path).await;
            let response = raft::release(&self.transport, &addresses, &request, self.config.raft.election_timeout).await;
            match response {
                Ok(ReleaseResponse::Granted { replaces }) => {
                    let saved = tokio::task::block_in_place(|| DataDir::set_replaces(&self.path, self.identity, Some(replaces)));
                    if let Err(error) = saved {
                        tracing::error!(%error, "failed to save the id of the member to replace; not joining");
                        return None;
                    }
                    return Some(replaces);
                }
                Ok(ReleaseResponse::StillMember) => return None,
                Ok(ReleaseResponse::Refused(problem)) if last_problem.as_ref() != Some(&problem) => {
                    tracing::warn!(problem, "the group has a member with this name, which cannot be replaced yet");
                    last_problem = Some(problem);
                }
                // There is no member with this name, or no group yet. Both may change.
                Ok(ReleaseResponse::Refused(_) | ReleaseResponse::NotMember | ReleaseResponse::NotLeader(_)) | Err(_) => {}
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        None
    }

    async fn request_join(&self, credential: JoinCredential) -> JoinResponse {
        let addresses = discovery::peers(&self.config, &self.path).await;
        let self_address = self.self_address.clone();
        let request = JoinRequest {
            credential,
            member: self_address,
        };
        match raft::join(&self.transport, &addresses, &request, Instant::now() + JOIN_TIMEOUT).await {
            Ok(response) => response,
            Err(error) => JoinResponse::RetryLater(error.to_string()),
        }
    }
}

/// Keeps `members.json` up to date, so that the peers can be found even if the log and the state machine become unreadable.
pub(super) async fn persist_members(group: Group, path: PathBuf) {
    let mut saved = data_dir::load_members(&path);
    let mut status = group.watch();
    loop {
        let members = status.borrow_and_update().members.clone();
        if !members.is_empty() && members != saved {
            match tokio::task::block_in_place(|| data_dir::save_members(&path, &members)) {
                Ok(()) => saved = members,
                Err(error) => tracing::warn!(%error, "failed to save the group's members"),
            }
        }
        if status.changed().await.is_err() {
            return;
        }
    }
}
