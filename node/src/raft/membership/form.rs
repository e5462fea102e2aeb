//! Forms a new group from a member list, which the operator or `standalone` supplies.

use std::collections::BTreeMap;

use kvfleet_api::admin::MemberAddress;
use openraft::errors::{InitializeError as RaftInitializeError, RaftError};

use crate::raft::core::Core;
use crate::raft::engine::types::Member;
use crate::raft::error::InitializeError;
use crate::raft::leadership::status::GroupStatus;

pub(crate) async fn initialize(core: &Core, members: Vec<MemberAddress>) -> Result<(), InitializeError> {
    let id = core.settings.id;
    let listed: BTreeMap<u64, Member> = members.iter().map(|member| (member.id, member.into())).collect();
    if !listed.contains_key(&id) || members.iter().any(|member| !member.voter) {
        return Err(InitializeError::InvalidMembers { id });
    }
    if let Some(listed) = listed.get(&id).filter(|member| member.peer != core.settings.peer_advertise) {
        tracing::warn!(
            listed = listed.peer,
            advertised = core.settings.peer_advertise,
            "the member list has a different address for this member than the one it advertises"
        );
    }
    match core.raft.initialize(listed.clone()).await {
        Ok(()) => Ok(()),
        Err(RaftError::APIError(RaftInitializeError::NotAllowed(_))) => {
            let formed = GroupStatus::of(core).members;
            let voters = formed.iter().filter(|member| member.voter);
            if voters.map(|member| &member.id).eq(listed.keys()) {
                return Ok(());
            }
            Err(InitializeError::Conflict {
                members: formed.iter().map(|member| member.id.to_string()).collect(),
            })
        }
        Err(RaftError::APIError(RaftInitializeError::NotInMembers(_))) => Err(InitializeError::InvalidMembers { id }),
        Err(RaftError::Fatal(fatal)) => Err(InitializeError::Failed(fatal.to_string())),
    }
}
