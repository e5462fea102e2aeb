//! Asking a group from outside, as a member that takes no part in it. In: addresses that members may have. Out: the leader's word. Absent:
//! the decision (`replacement`, `join`), and what follows from it.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    peer::{CallError, Lane, PeerAddress, PeerRefusal, RpcMethod, Transport},
    raft::engine::encoding::{JoinMessage, JoinRequest, JoinResponse, ReleaseRequest, ReleaseResponse, RpcBody},
};

/// How long one member may take to say who it is.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the leader may take to answer, in times of an election: it asks and waits for the others first.
const RELEASE_TIMEOUT_FACTOR: u32 = 5;

/// Why there is no word of a leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContactError {
    /// There is none to ask.
    #[error("no other member is known; name some with --members")]
    NoMember,
    /// No member that answered knows a leader.
    #[error("no leader answers ({last})")]
    NoLeader {
        /// What the last one that was asked said.
        last: String,
    },
}

/// Asks the members at these addresses for their leader's word, one after the other.
///
/// # Errors
/// [`ContactError`].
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
            Ok(ReleaseResponse::NotLeader(_)) => last = Some(format!("the member at {address} knows none")),
            Ok(response) => return Ok(response),
            Err(error) => last = Some(error.to_string()),
        }
    }
    Err(last.map_or(ContactError::NoMember, |last| ContactError::NoLeader { last }))
}

/// Asks the members at these addresses to take a member in, one after the other until one has the leader's word.
///
/// # Errors
/// [`ContactError`].
pub async fn join(
    transport: &Transport,
    addresses: &[String],
    request: &JoinRequest,
    deadline: Instant,
) -> Result<JoinResponse, ContactError> {
    let mut last = None;
    for address in addresses {
        match request_join(transport, address, request, deadline).await {
            Ok(JoinResponse::NoLeader) => last = Some(format!("the member at {address} finds none")),
            Ok(response) => return Ok(response),
            Err(error) => last = Some(error.to_string()),
        }
    }
    Err(last.map_or(ContactError::NoMember, |last| ContactError::NoLeader { last }))
}

async fn request_join(transport: &Transport, address: &str, request: &JoinRequest, deadline: Instant) -> Result<JoinResponse, CallError> {
    let peer = identify(transport, address, deadline.min(Instant::now() + IDENTIFY_TIMEOUT)).await?;
    // The asked member must say how far it is before we stop listening.
    let timeout = deadline.saturating_duration_since(Instant::now()) * 9 / 10;
    let body = JoinMessage::new(u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX), request);
    call(transport, &peer, Lane::Calls, RpcMethod::Join, &body, deadline).await
}

/// Asks one member, and then the one that it takes for the leader.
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
    let (target, refusal) = (peer.id, PeerRefusal::Malformed);
    A::decode(response).map_err(|_| CallError::Refused { target, refusal })
}
