//! Forms the group without Kubernetes. The member with `--bootstrap` does this once, and only when every listed member reports that it is
//! blank.

use std::time::Duration;

use kvfleet_api::admin::MemberAddress;
use tokio::time::Instant;

use crate::{config::Peer, peer::Transport, raft::Group};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between rounds of probes. The other members may be started manually, minutes later.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The result of probing all listed members.
enum ProbeResult {
    AllBlank(Vec<MemberAddress>),
    /// This member has not responded yet.
    Unreachable(String),
    /// This member already belongs to a group, so no other group may be formed.
    Formed(String),
}

/// Forms the group. Logs an error and returns if a listed member already belongs to one.
pub async fn form(group: &Group, transport: &Transport, local: &MemberAddress, members: &[Peer]) {
    let mut last_logged = None;
    loop {
        match probe(transport, local, members).await {
            ProbeResult::AllBlank(voters) => {
                // Logged first, because this future is dropped once the member is no longer blank.
                tracing::info!(members = members.len(), "forming the group");
                match group.initialize(voters).await {
                    Ok(()) => return,
                    Err(error) => tracing::warn!(%error, "the group could not be formed; trying again"),
                }
            }
            ProbeResult::Formed(name) => {
                tracing::error!(
                    name,
                    "a listed member already belongs to a group, and this one's data directory is empty: not forming another group; \
                     restore this member's directory, or start all members with empty ones"
                );
                return;
            }
            ProbeResult::Unreachable(name) => {
                if last_logged.as_ref() != Some(&name) {
                    tracing::info!(name, "waiting for a listed member to respond");
                }
                last_logged = Some(name);
            }
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn probe(transport: &Transport, local: &MemberAddress, members: &[Peer]) -> ProbeResult {
    let mut voters = Vec::with_capacity(members.len());
    for Peer { name, peer } in members {
        if *name == local.name {
            voters.push(MemberAddress {
                peer: peer.clone(),
                ..local.clone()
            });
            continue;
        }
        match transport.identify(peer, Instant::now() + PROBE_TIMEOUT).await {
            Ok(identity) if !identity.blank => return ProbeResult::Formed(name.clone()),
            Ok(identity) => voters.push(MemberAddress {
                id: identity.id,
                name: name.clone(),
                peer: peer.clone(),
                voter: true,
            }),
            Err(error) => {
                tracing::debug!(name, %error, "a listed member does not respond");
                return ProbeResult::Unreachable(name.clone());
            }
        }
    }
    ProbeResult::AllBlank(voters)
}
