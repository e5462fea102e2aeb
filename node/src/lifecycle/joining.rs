//! Taking the place of a lost member. In: a blank member that knows whom it replaces, or finds out: the group is formed, and has a member of
//! its name with another id; or one that was given a join token. Out: a voter. Absent: the change itself (`raft`), which may be asked for again and again; so a crash at any
//! point is followed by the same question.

use std::{path::PathBuf, time::Duration};

use kvfleet_api::admin::{MemberAddress, MemberState};
use tokio::time::Instant;

use crate::{
    config::{Config, JoinToken, Mode},
    data_dir::{self, DataDir, MemberIdentity},
    peer::Transport,
    raft::{self, Group, GroupStatus, JoinCredential, JoinRequest, JoinResponse, ReleaseRequest, ReleaseResponse},
    standalone::discovery,
};

/// Between two questions.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the group may take to answer: the new member is caught up meanwhile, and asks again if that takes longer.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// A member and its way to the others.
pub(super) struct Joiner {
    pub(super) group: Group,
    pub(super) transport: Transport,
    pub(super) config: Config,
    pub(super) path: PathBuf,
    pub(super) identity: MemberIdentity,
    /// As the others are to know it.
    pub(super) self_address: MemberAddress,
}

impl Joiner {
    /// Until the member has the place, or there is none for it.
    pub(super) async fn run(self) {
        let Mode::Cluster {
            join_token, self_replace, ..
        } = &self.config.mode
        else {
            return;
        };
        let replaces = match self.identity.replaces {
            Some(replaces) => replaces,
            // A member that has lost its data and shows the token that once let it in gets its place back like any other.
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
        tracing::info!(replaces, "asking to take the place of a lost member");
        match self.join_until_voter(JoinCredential::Replaces(replaces)).await {
            None => tracing::info!(replaces, "the member has taken the place of the lost one, and votes"),
            Some(_) => tracing::warn!(replaces, "the lost member has left the group: there is no place to take"),
        }
        // One small file; the task may be aborted, but never halfway through it.
        if let Err(error) = tokio::task::block_in_place(|| DataDir::set_replaces(&self.path, self.identity, None)) {
            tracing::warn!(%error, "identity.json still names the replaced member; the next start asks once more");
        }
    }

    /// A further voter; false when the group never lets it in.
    async fn join_with_token(&self, JoinToken(token): &JoinToken) -> bool {
        if let Some(JoinResponse::Rejected(problem)) = self.join_until_voter(JoinCredential::Token(token.clone())).await {
            tracing::error!(problem, "the group does not let this member in");
            return false;
        }
        tracing::info!("the member has joined the group, and votes");
        true
    }

    /// Asks again and again; gives back an answer after which there is no use in that.
    async fn join_until_voter(&self, credential: JoinCredential) -> Option<JoinResponse> {
        let mut last_problem = None;
        while !self.is_voter(&self.group.status()) {
            match (self.request_join(credential.clone()).await, &credential) {
                (JoinResponse::Done, _) => {
                    // The group has said that it votes; its own log says so a moment later.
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
                        tracing::warn!(problem, "not taken in yet");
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

    /// A blank directory under a name that the group knows by another id: whose place that is. None when this member takes part already.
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
                        tracing::error!(%error, "the replaced member cannot be remembered; not joining");
                        return None;
                    }
                    return Some(replaces);
                }
                Ok(ReleaseResponse::StillMember) => return None,
                Ok(ReleaseResponse::Refused(problem)) if last_problem.as_ref() != Some(&problem) => {
                    tracing::warn!(
                        problem,
                        "the group is formed and has this member's name; its place cannot be taken yet"
                    );
                    last_problem = Some(problem);
                }
                // No member of this name, or no group yet: both may change.
                Ok(ReleaseResponse::Refused(_) | ReleaseResponse::NotMember | ReleaseResponse::NotLeader(_)) | Err(_) => {}
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        None
    }

    /// Asks the group to take this member in.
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

/// Keeps `members.json` up to date, for the day on which the rest cannot be read.
pub(super) async fn persist_members(group: Group, path: PathBuf) {
    let mut saved = data_dir::load_members(&path);
    let mut status = group.watch();
    loop {
        let members = status.borrow_and_update().members.clone();
        if !members.is_empty() && members != saved {
            match tokio::task::block_in_place(|| data_dir::save_members(&path, &members)) {
                Ok(()) => saved = members,
                Err(error) => tracing::warn!(%error, "the group's members cannot be remembered"),
            }
        }
        if status.changed().await.is_err() {
            return;
        }
    }
}
