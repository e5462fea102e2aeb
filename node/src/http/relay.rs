//! Forwards requests for tenants of other shards to a member of that shard (docs/internals/adr/0030).
//!
//! A verified token names the shard, so there is no routing table; `directory` serves the callers that name none.
//! Both bodies are streamed. The relay decides nothing about the tenant:
//! the serving member verifies the token again, and admits and counts the request.

mod connection;
mod directory;
mod link;
mod relayed_body;
mod share_keys;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use axum::{
    body::Body,
    extract::Request,
    http::{Method, StatusCode, Uri, Version, header, request::Parts},
    response::{IntoResponse, Response},
};
pub use directory::{Location, Searcher};
use hyper::body::Body as _;
use kvfleet_api::{Code, error::Outcome};
pub use link::{ShardAddresses, derive_addresses};
use tokio::{sync::watch, time::Instant};

use self::{
    connection::probe_path,
    directory::{Directory, lookup_path},
    link::Links,
    relayed_body::RelayedBody,
    share_keys::ShareKeys,
};
use crate::{
    auth::Credential, limits::fair_share::SharePool, net::tls::TlsDirectory, protocol::problem::Failure, state::TenantId,
    telemetry::metrics::MetricSample,
};

/// Maximum number of members that one request is tried on.
const MAX_ATTEMPTS: usize = 3;

/// Request extension that marks a request from a member, authenticated by its certificate.
#[derive(Clone, Copy, Debug)]
pub struct Forwarded;

/// Distinguishes responses that end by themselves from those that shutdown must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseKind {
    Finite,
    /// A change feed, which ends at the latest when this member shuts down.
    Feed,
}

/// The shard that a request is forwarded to, and the share of the relay that it is charged to.
#[derive(Clone, Copy, Debug)]
pub struct Destination {
    pub(crate) shard: u32,
    pub(crate) share_key: TenantId,
}

/// Proxy to the other shards.
pub struct Relay {
    shard: u32,
    /// `None` if this member knows no other shard.
    links: Option<Links>,
    /// One slot per request in flight. Each request has a connection with fixed-size buffers, so this also bounds memory.
    slots: Arc<SharePool>,
    share_keys: ShareKeys,
    directory: Directory,
    /// Requests rejected because no slot was free.
    rejected: AtomicU64,
    closed: watch::Sender<bool>,
}

impl Relay {
    /// Creates the relay of a member of `shard`, with at most `connections` connections to other shards.
    pub fn new(shard: u32, others: Option<(ShardAddresses, TlsDirectory)>, connections: usize) -> Arc<Self> {
        let idle = connections / 5;
        Arc::new(Relay {
            shard,
            links: others.map(|(addresses, tls)| Links::new(addresses, tls, idle)),
            slots: SharePool::new((connections - idle) as u64),
            share_keys: ShareKeys::new(),
            directory: Directory::new(),
            rejected: AtomicU64::new(0),
            closed: watch::Sender::new(false),
        })
    }

    /// This member's own shard.
    pub fn shard(&self) -> u32 {
        self.shard
    }

    /// Tests whether a token with this `shard` claim is for this member's shard.
    ///
    /// An absent claim reads as 0. Release 0.1.0 wrote none on any shard, so a member that knows no other shard accepts it from a client.
    pub fn is_own_shard(&self, claimed: u32, is_forwarded: impl FnOnce() -> bool) -> bool {
        claimed == self.shard || (claimed == 0 && self.links.is_none() && !is_forwarded())
    }

    pub(crate) fn knows_other_shards(&self) -> bool {
        self.links.is_some()
    }

    /// Returns the host of a member of `shard`, and a future that resolves when that member is lost.
    pub(crate) async fn member_of(&self, shard: u32) -> Option<(std::net::IpAddr, impl Future<Output = ()> + Send + use<>)> {
        let link = self.links.as_ref()?.get(shard).await?;
        // The health check runs only while the link is held.
        Some((link.address.ip(), async move { link.lost().await }))
    }

    pub fn metrics(&self) -> [MetricSample; 2] {
        let rejected = self.rejected.load(Ordering::Relaxed);
        [
            MetricSample::gauge("relay_requests", "Requests in flight to other shards", self.slots.held()),
            MetricSample::counter(
                "relay_refused",
                "Requests for other shards that were rejected for lack of a free slot",
                rejected,
            ),
        ]
    }

    /// Starts shutdown: forwarded feeds end, and other shards switch to another member.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Responds to another member's probe of whether this one serves its shard. Returns `None` for any other request.
    pub fn handle_probe(&self, head: &Parts, is_ready: impl FnOnce() -> bool) -> Option<Response> {
        if head.extensions.get::<Forwarded>().is_none() || head.uri.path() != probe_path(self.shard) {
            return None;
        }
        let is_closed = *self.closed.borrow();
        let status = if !is_closed && is_ready() {
            StatusCode::NO_CONTENT
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        Some(status.into_response())
    }

    /// Returns the tenant that another member asks about, or `None` for any other request.
    pub fn lookup_subject<'h>(&self, head: &'h Parts) -> Option<&'h str> {
        head.extensions.get::<Forwarded>()?;
        head.uri.path().strip_prefix(&lookup_path(self.shard, ""))
    }

    /// Searches `shards` shards for a tenant that this member's latest view lacks. `is_here` confirms that for this shard.
    ///
    /// # Errors
    /// `no-leader` if the tenant is not found and a shard does not respond; `overloaded`.
    pub async fn locate(
        &self,
        tenant: &str,
        searcher: Searcher,
        shards: u32,
        is_here: impl Future<Output = Result<bool, Failure>>,
        deadline: Instant,
    ) -> Result<Location, Failure> {
        let others = (0..shards).filter(|shard| *shard != self.shard).collect();
        let others = self.links.as_ref().map(|links| (links, others));
        self.directory.locate(tenant, searcher, others, is_here, deadline).await
    }

    /// Returns the destination of a request for `shard`. A login has no credential.
    pub fn destination(&self, shard: u32, credential: Option<&Credential>) -> Destination {
        let share_key = self.share_keys.key_for(credential);
        Destination { shard, share_key }
    }

    /// Forwards a request to the tenant's shard and returns its response.
    ///
    /// # Errors
    /// `overloaded` or `draining`; `no-leader`, with the outcome, if that shard does not respond.
    pub async fn forward(&self, destination: Destination, head: &Parts, body: Body, kind: ResponseKind) -> Result<Response, Failure> {
        let Destination { shard, share_key } = destination;
        if head.extensions.get::<Forwarded>().is_some() {
            // The address has been reassigned to a pod of another shard. Allow one hop at most, so that no request can loop.
            return Err(shard_unavailable(shard, Outcome::NotApplied));
        }
        let Some(links) = &self.links else {
            let detail = format!(
                "the token is for shard {shard}, but this member knows only shard {}; send the request to a member of the token's shard",
                self.shard
            );
            return Err(Failure::new(Code::TokenInvalid, detail));
        };
        let Some(slot) = self.slots.try_acquire(share_key, 1) else {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            let detail = "this member is forwarding too many requests of the tenant to its shard; send fewer at a time, then try again";
            return Err(Failure::new(Code::Overloaded, detail).outcome(Outcome::NotApplied));
        };
        let can_retry = matches!(head.method, Method::GET | Method::HEAD) && body.is_end_stream();
        let mut request = outgoing_request(head, body);
        for _ in 0..MAX_ATTEMPTS {
            let Some(link) = links.get(shard).await else { break };
            let Some(mut connection) = link.connection().await else { continue };
            let sent = tokio::select! {
                sent = connection.sender.try_send_request(request) => sent.map_err(|mut error| error.take_message()),
                () = link.lost() => Err(None),
                () = self.wait_closed(kind) => return Err(Failure::new(Code::Draining, "this member is shutting down; retry on another member")),
            };
            request = match sent {
                Ok(response) => return Ok(RelayedBody::wrap_response(response, link, connection, slot, self.wait_closed(kind))),
                // No byte of the request was sent.
                Err(Some(unsent)) => unsent,
                Err(None) if can_retry => outgoing_request(head, Body::empty()),
                Err(None) => return Err(shard_unavailable(shard, Outcome::Unknown)),
            };
        }
        Err(shard_unavailable(shard, Outcome::NotApplied))
    }

    fn wait_closed(&self, kind: ResponseKind) -> impl Future<Output = ()> + Send + use<> {
        let mut closed = self.closed.subscribe();
        async move {
            let _ = closed.wait_for(|closed| *closed && kind == ResponseKind::Feed).await;
        }
    }
}

/// Copies the request for the next hop, without the hop-by-hop and framing headers (RFC 9110, 7.6.1).
fn outgoing_request(head: &Parts, body: Body) -> Request {
    let mut headers = head.headers.clone();
    for name in [
        header::CONNECTION,
        header::CONTENT_LENGTH,
        header::EXPECT,
        header::TE,
        header::TRAILER,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
    ] {
        headers.remove(name);
    }
    if body.size_hint().exact().is_none() {
        headers.insert(header::TRANSFER_ENCODING, header::HeaderValue::from_static("chunked"));
    }
    let mut request = Request::new(body);
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    *request.version_mut() = Version::HTTP_11;
    *request.headers_mut() = headers;
    request
}

fn shard_unavailable(shard: u32, outcome: Outcome) -> Failure {
    Failure::new(
        Code::NoLeader,
        format!("shard {shard}, which holds the tenant, does not respond; try again"),
    )
    .outcome(outcome)
}
