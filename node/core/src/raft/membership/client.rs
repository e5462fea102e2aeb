//! Client for the `Release` and `Join` RPCs, used by a member that does not participate in the group.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    peer::{CallError, Lane, PeerAddress, PeerRefusal, RpcMethod, Transport},
    raft::engine::encoding::{JoinMessage, JoinRequest, JoinResponse, ReleaseRequest, ReleaseResponse, RpcBody},
};

const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a release in election timeouts. The leader first waits for the other members.
const RELEASE_TIMEOUT_FACTOR: u32 = 5;

/// Failure to reach the group's leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContactError {
    #[error("no other member is known; name some with --members")]
    NoMember,
    /// No responding member knows a leader.
    #[error("no leader responds ({last})")]
    NoLeader {
        /// The result from the last address.
        last: String,
    },
}

/// Sends a release request to each address in turn, until one yields the leader's response.
pub async fn release(
    transport: &Transport,
    addresses: &[String],
    request: &ReleaseRequest,
    election_timeout: Duration,
) -> Result<ReleaseResponse, ContactError> {
    let timeout = RELEASE_TIMEOUT_FACTOR * election_timeout;
    let mut last = None;
    for address in addresses {
        match request_release(transport, address, request, timeout).await {
            Ok(ReleaseResponse::NotLeader(_)) => last = Some(format!("the member at {address} knows no leader")),
            Ok(response) => return Ok(response),
            Err(error) => last = Some(error.to_string()),
        }
    }
    Err(last.map_or(ContactError::NoMember, |last| ContactError::NoLeader { last }))
}

/// Sends a join request to each address in turn, until one yields the leader's response.
pub async fn join(
    transport: &Transport,
    addresses: &[String],
    request: &JoinRequest,
    deadline: Instant,
) -> Result<JoinResponse, ContactError> {
    let mut last = None;
    for address in addresses {
        match request_join(transport, address, request, deadline).await {
            Ok(JoinResponse::NoLeader) => last = Some(format!("the member at {address} cannot reach a leader")),
            Ok(response) => return Ok(response),
            Err(error) => last = Some(error.to_string()),
        }
    }
    Err(last.map_or(ContactError::NoMember, |last| ContactError::NoLeader { last }))
}

async fn request_join(transport: &Transport, address: &str, request: &JoinRequest, deadline: Instant) -> Result<JoinResponse, CallError> {
    let peer = identify(transport, address, deadline.min(Instant::now() + IDENTIFY_TIMEOUT)).await?;
    // Leave time for the progress report to arrive before the deadline.
    let timeout = deadline.saturating_duration_since(Instant::now()) * 9 / 10;
    let body = JoinMessage::new(u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX), request);
    call(transport, &peer, Lane::Calls, RpcMethod::Join, &body, deadline).await
}

/// Sends the request to one member, and follows a redirect to the leader.
async fn request_release(
    transport: &Transport,
    address: &str,
    body: &ReleaseRequest,
    timeout: Duration,
) -> Result<ReleaseResponse, CallError> {
    let peer = identify(transport, address, Instant::now() + IDENTIFY_TIMEOUT).await?;
    match call(transport, &peer, Lane::Control, RpcMethod::Release, body, Instant::now() + timeout).await? {
        ReleaseResponse::NotLeader(Some(leader)) => {
            call(
                transport,
                &leader,
                Lane::Control,
                RpcMethod::Release,
                body,
                Instant::now() + timeout,
            )
            .await
        }
        response => Ok(response),
    }
}

async fn identify(transport: &Transport, address: &str, deadline: Instant) -> Result<PeerAddress, CallError> {
    let id = transport.identify(address, deadline).await?.id;
    let address = address.to_owned();
    Ok(PeerAddress { id, address })
}

async fn call<A: RpcBody>(
    transport: &Transport,
    peer: &PeerAddress,
    lane: Lane,
    method: RpcMethod,
    body: &impl RpcBody,
    deadline: Instant,
) -> Result<A, CallError> {
    let response = transport.call(peer, lane, method, body.encode(), deadline).await?;
    let target = peer.id;
    let refusal = PeerRefusal::Malformed;
    A::decode(response).map_err(|_| CallError::Refused { target, refusal })
}
