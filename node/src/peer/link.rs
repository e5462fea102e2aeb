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
    connection::Connection,
    error::CallError,
    hello::Greeted,
    lane::Lane,
    piggyback::{Ends, Piggyback},
};
use crate::runtime;

/// How long connecting, the handshake and the hello may take.
const DIAL_LIMIT: Duration = Duration::from_secs(2);
/// After a failure the address is left alone for this long, doubled with each failure …
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// … up to this: a member that comes back is found within a heartbeat or two.
const LONGEST_PAUSE: Duration = Duration::from_millis(160);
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

pub(super) type Dialed = Result<Open, String>;

/// An established connection.
#[derive(Clone)]
pub(super) struct Open {
    connection: Arc<Connection>,
    /// Set when another member than the target has answered.
    expires: Option<Instant>,
}

impl Open {
    pub(super) fn reaches_target(&self) -> bool {
        self.expires.is_none()
    }

    fn is_usable(&self) -> bool {
        self.connection.is_open() && self.expires.is_none_or(|at| Instant::now() < at)
    }
}

/// How a connection is made: with mutual TLS over TCP, but for the simulation.
pub(super) trait Dialer: Send + Sync {
    /// Connects to `host:port`, makes sure that a member of the cluster answers, and [starts](Caller::start) the connection.
    fn dial(&self, address: String, caller: Caller) -> BoxFuture<'static, Dialed>;
}

/// Who dials.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) ends: Ends,
    pub(super) lane: Lane,
    pub(super) piggyback: Arc<Piggyback>,
}

impl Caller {
    /// Says hello on `stream`, which has been authenticated, and runs a connection over it.
    ///
    /// # Errors
    /// When the two ends know no common format.
    pub(super) async fn start(self, mut stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Dialed {
        let Caller { ends, lane, piggyback } = self;
        let Greeted { format, member } = piggyback.greeter.greet(&mut stream).await.map_err(|error| error.to_string())?;
        let is_misdirected = ends.target != 0 && member != ends.target;
        Ok(Open {
            connection: Arc::new(Connection::start(stream, Ends { format, ..ends }, lane, piggyback)),
            expires: is_misdirected.then(|| Instant::now() + MISDIRECTED_LIFETIME),
        })
    }
}

enum Slot {
    Idle,
    Dialing(Shared<BoxFuture<'static, Dialed>>),
    Open(Open),
    /// The last attempt failed.
    Paused {
        until: Instant,
        reason: String,
    },
}

/// One lane to one member.
pub(super) struct Link {
    pub(super) peer: PeerAddress,
    caller: Caller,
    slot: Mutex<Slot>,
    failures: Mutex<u32>,
}

impl Link {
    pub(super) fn new(peer: PeerAddress, caller: Caller) -> Self {
        Link {
            peer,
            caller,
            slot: Mutex::new(Slot::Idle),
            failures: Mutex::new(0),
        }
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An open connection, dialed if there is none.
    ///
    /// # Errors
    /// Why there is none. Nothing was sent.
    pub(super) async fn connection(self: &Arc<Self>, dialer: &dyn Dialer) -> Result<Arc<Connection>, String> {
        let dialing = {
            let mut slot = self.slot();
            match &*slot {
                Slot::Open(open) if open.is_usable() => return Ok(Arc::clone(&open.connection)),
                Slot::Paused { until, reason } if Instant::now() < *until => return Err(reason.clone()),
                Slot::Dialing(dialing) => dialing.clone(),
                Slot::Idle | Slot::Open(_) | Slot::Paused { .. } => {
                    let dialing = self.dial(dialer);
                    *slot = Slot::Dialing(dialing.clone());
                    dialing
                }
            }
        };
        dialing.await.map(|open| open.connection)
    }

    fn dial(self: &Arc<Self>, dialer: &dyn Dialer) -> Shared<BoxFuture<'static, Dialed>> {
        let link = Arc::clone(self);
        let dialing = dialer.dial(self.peer.address.clone(), self.caller.clone());
        let task = runtime::spawn(async move {
            let dialed = tokio::time::timeout(DIAL_LIMIT, dialing).await;
            let dialed = dialed.unwrap_or_else(|_| Err(format!("no connection, or no hello, within {DIAL_LIMIT:?}")));
            let mut failures = link.failures.lock().unwrap_or_else(PoisonError::into_inner);
            *link.slot() = match &dialed {
                Ok(open) => {
                    *failures = 0;
                    if open.reaches_target() {
                        link.caller.piggyback.states.up(link.peer.id, &link.peer.address);
                    } else {
                        link.caller
                            .piggyback
                            .states
                            .down(link.peer.id, &link.peer.address, "another member answers at its address");
                    }
                    Slot::Open(open.clone())
                }
                Err(reason) => {
                    let pause = LONGEST_PAUSE.min(FIRST_PAUSE.saturating_mul(1 << (*failures).min(8)));
                    *failures = failures.saturating_add(1);
                    // Who asks for a name says itself what became of it.
                    if *failures == 1 && link.peer.id != 0 {
                        link.caller.piggyback.states.down(link.peer.id, &link.peer.address, reason);
                    }
                    Slot::Paused {
                        until: Instant::now() + pause,
                        reason: reason.clone(),
                    }
                }
            };
            dialed
        });
        task.map(|dialed| dialed.unwrap_or_else(|error| Err(error.to_string())))
            .boxed()
            .shared()
    }
}
