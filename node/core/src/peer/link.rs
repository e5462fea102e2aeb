//! A link manages the connection for one lane to one peer. It dials on demand, and redials after the connection ends.
//!
//! Dialing runs in its own task, so that a caller that gives up after one heartbeat interval does not cancel a slower handshake.

use std::{sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use kvfleet_sync::backoff::doubled;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::Instant,
};

use super::{
    connection::PeerConnection,
    context::{Endpoints, PeerContext},
    error::CallError,
    hello::Negotiated,
    lane::Lane,
};
use crate::{locked::Locked, runtime};

/// Covers the TCP connect, the TLS handshake and the hello.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after a failed dial. It doubles with each failure.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
/// Low enough that a returning member is found within one or two heartbeats.
const MAX_BACKOFF: Duration = Duration::from_millis(160);
/// The lifetime of a connection that reached the wrong member. That member refuses every request, which shows callers that their target was
/// replaced. A stale DNS entry has the same effect, so the name is dialed again.
const MISDIRECTED_LIFETIME: Duration = Duration::from_secs(1);

/// A member's id and peer address.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PeerAddress {
    /// 0 if the id is not known yet.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// `host:port` of the peer port.
    #[prost(string, tag = "2")]
    pub address: String,
}

impl PeerAddress {
    /// Builds the error for a request that was not sent.
    pub(super) fn unreachable(&self, reason: &str) -> CallError {
        CallError::Unreachable {
            target: self.id,
            address: self.address.clone(),
            reason: reason.to_owned(),
        }
    }
}

pub(super) type DialResult = Result<Established, String>;

/// An established connection.
#[derive(Clone)]
pub(super) struct Established {
    connection: Arc<PeerConnection>,
    /// Set if the connection reached a member other than the target.
    expires: Option<Instant>,
}

impl Established {
    pub(super) fn reaches_target(&self) -> bool {
        self.expires.is_none()
    }

    fn is_usable(&self) -> bool {
        self.connection.is_open() && self.expires.is_none_or(|expiry| Instant::now() < expiry)
    }
}

/// Establishes connections: mutual TLS over TCP in production, and test streams in the simulation.
pub(super) trait Dialer: Send + Sync {
    /// Connects to `host:port`, verifies that the peer is a member of the cluster, and [starts](DialParams::start) the connection.
    fn dial(&self, address: String, params: DialParams) -> BoxFuture<'static, DialResult>;
}

/// The parameters of an outgoing connection.
#[derive(Clone)]
pub(super) struct DialParams {
    pub(super) endpoints: Endpoints,
    pub(super) lane: Lane,
    pub(super) context: Arc<PeerContext>,
}

impl DialParams {
    /// Exchanges hellos on an authenticated `stream` and starts a connection over it.
    pub(super) async fn start(self, mut stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> DialResult {
        let DialParams { endpoints, lane, context } = self;
        let Negotiated { format, member } = context.greeter.greet(&mut stream).await.map_err(|error| error.to_string())?;
        let is_misdirected = endpoints.target != 0 && member != endpoints.target;
        Ok(Established {
            connection: Arc::new(PeerConnection::start(stream, Endpoints { format, ..endpoints }, lane, context)),
            expires: is_misdirected.then(|| Instant::now() + MISDIRECTED_LIFETIME),
        })
    }
}

enum LinkState {
    Idle,
    Dialing(Shared<BoxFuture<'static, DialResult>>),
    Open(Established),
    /// The last attempt failed.
    Backoff {
        until: Instant,
        reason: String,
    },
}

/// One lane to one member.
pub(super) struct Link {
    pub(super) peer: PeerAddress,
    params: DialParams,
    state: Locked<LinkState>,
    failures: Locked<u32>,
}

impl Link {
    pub(super) fn new(peer: PeerAddress, params: DialParams) -> Self {
        Link {
            peer,
            params,
            state: Locked::new(LinkState::Idle),
            failures: Locked::new(0),
        }
    }

    /// Returns the open connection, dialing if there is none. After an error, nothing was sent.
    pub(super) async fn connection(self: &Arc<Self>, dialer: &dyn Dialer) -> Result<Arc<PeerConnection>, String> {
        let dialing = {
            let mut state = self.state.lock();
            match &*state {
                LinkState::Open(open) if open.is_usable() => return Ok(Arc::clone(&open.connection)),
                LinkState::Backoff { until, reason } if Instant::now() < *until => return Err(reason.clone()),
                LinkState::Dialing(dialing) => dialing.clone(),
                LinkState::Idle | LinkState::Open(_) | LinkState::Backoff { .. } => {
                    let dialing = self.dial(dialer);
                    *state = LinkState::Dialing(dialing.clone());
                    dialing
                }
            }
        };
        dialing.await.map(|open| open.connection)
    }

    fn dial(self: &Arc<Self>, dialer: &dyn Dialer) -> Shared<BoxFuture<'static, DialResult>> {
        let link = Arc::clone(self);
        let dialing = dialer.dial(self.peer.address.clone(), self.params.clone());
        let task = runtime::spawn(async move {
            let result = tokio::time::timeout(DIAL_TIMEOUT, dialing).await;
            let result = result.unwrap_or_else(|_| Err(format!("no connection or no hello within {DIAL_TIMEOUT:?}")));
            let mut failures = link.failures.lock();
            *link.state.lock() = match &result {
                Ok(open) => {
                    *failures = 0;
                    if open.reaches_target() {
                        link.params.context.states.up(link.peer.id, &link.peer.address);
                    } else {
                        link.params
                            .context
                            .states
                            .down(link.peer.id, &link.peer.address, "another member responds at its address");
                    }
                    LinkState::Open(open.clone())
                }
                Err(reason) => {
                    let backoff = doubled(MIN_BACKOFF, *failures, MAX_BACKOFF);
                    *failures = failures.saturating_add(1);
                    // The caller of `identify`, which has no target id, reports failures itself.
                    if *failures == 1 && link.peer.id != 0 {
                        link.params.context.states.down(link.peer.id, &link.peer.address, reason);
                    }
                    LinkState::Backoff {
                        until: Instant::now() + backoff,
                        reason: reason.clone(),
                    }
                }
            };
            result
        });
        task.map(|result| result.unwrap_or_else(|error| Err(error.to_string())))
            .boxed()
            .shared()
    }
}
