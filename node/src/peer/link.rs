//! A member as it is called: one connection per lane, dialed when it is needed, dialed again when it ended. In: who, where, which lane.
//! Out: an open connection, or why there is none. Absent: the requests on it (`connection`).
//!
//! Dialing runs in a task of its own: a caller that gives up after a heartbeat interval must not stop a handshake that takes longer.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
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
use crate::runtime;

/// How long connecting, the handshake and the hello may take.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// After a failure the address is left alone for this long, doubled with each failure …
const MIN_BACKOFF: Duration = Duration::from_millis(10);
/// … up to this: a member that comes back is found within a heartbeat or two.
const MAX_BACKOFF: Duration = Duration::from_millis(160);
/// The lifetime of a connection that another member has answered. It refuses every request, which tells callers that their member was
/// replaced; but a cached name may lead there too, so the name is dialed again.
const MISDIRECTED_LIFETIME: Duration = Duration::from_secs(1);

/// A member and where it is looked for.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PeerAddress {
    /// Its id; 0 when it is not known yet.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// `host:port` of its peer port.
    #[prost(string, tag = "2")]
    pub address: String,
}

impl PeerAddress {
    /// Nothing was sent to it.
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
    /// Set when another member than the target has answered.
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

/// How a connection is made: with mutual TLS over TCP, but for the simulation.
pub(super) trait Dialer: Send + Sync {
    /// Connects to `host:port`, makes sure that a member of the cluster answers, and [starts](DialParams::start) the connection.
    fn dial(&self, address: String, params: DialParams) -> BoxFuture<'static, DialResult>;
}

/// Who dials.
#[derive(Clone)]
pub(super) struct DialParams {
    pub(super) endpoints: Endpoints,
    pub(super) lane: Lane,
    pub(super) context: Arc<PeerContext>,
}

impl DialParams {
    /// Says hello on `stream`, which has been authenticated, and runs a connection over it.
    ///
    /// # Errors
    /// When the two ends know no common format.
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
    state: Mutex<LinkState>,
    failures: Mutex<u32>,
}

impl Link {
    pub(super) fn new(peer: PeerAddress, params: DialParams) -> Self {
        Link {
            peer,
            params,
            state: Mutex::new(LinkState::Idle),
            failures: Mutex::new(0),
        }
    }

    fn state(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An open connection, dialed if there is none.
    ///
    /// # Errors
    /// Why there is none. Nothing was sent.
    pub(super) async fn connection(self: &Arc<Self>, dialer: &dyn Dialer) -> Result<Arc<PeerConnection>, String> {
        let dialing = {
            let mut state = self.state();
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
            let result = result.unwrap_or_else(|_| Err(format!("no connection, or no hello, within {DIAL_TIMEOUT:?}")));
            let mut failures = link.failures.lock().unwrap_or_else(PoisonError::into_inner);
            *link.state() = match &result {
                Ok(open) => {
                    *failures = 0;
                    if open.reaches_target() {
                        link.params.context.states.up(link.peer.id, &link.peer.address);
                    } else {
                        link.params
                            .context
                            .states
                            .down(link.peer.id, &link.peer.address, "another member answers at its address");
                    }
                    LinkState::Open(open.clone())
                }
                Err(reason) => {
                    let backoff = MAX_BACKOFF.min(MIN_BACKOFF.saturating_mul(1 << (*failures).min(8)));
                    *failures = failures.saturating_add(1);
                    // Who asks for a name says itself what became of it.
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
