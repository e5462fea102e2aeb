//! Forwards requests for tenants of other shards to a member of that shard (docs/internals/adr/0030).
//!
//! A verified token names the shard, so there is no routing table; `directory` serves moved tenants and the callers that name none.
//! Both bodies are streamed. The relay decides nothing about the tenant:
//! the serving member verifies the token again, and admits and counts the request.

mod connection;
mod directory;
mod link;
mod lookup;
mod relayed_body;
mod search;
mod share_keys;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use axum::{
    body::Body,
    extract::Request,
    http::{Method, StatusCode, Uri, Version, header, request::Parts},
    response::{IntoResponse, Response},
};
pub use directory::Routing;
use hyper::body::Body as _;
use kvfleet_api::{Code, error::Outcome};
pub use link::{ShardAddresses, derive_addresses};
pub use lookup::lookup_response;
use tokio::{sync::watch, time::Instant};

use self::{
    connection::probe_path,
    directory::{Directory, Searcher},
    link::Links,
    relayed_body::RelayedBody,
    share_keys::ShareKeys,
};
use crate::{
    app::{App, Presence, TenantRef},
    auth::{Credential, unix_seconds},
    limits::fair_share::{Share, SharePool},
    net::tls::TlsDirectory,
    protocol::problem::Failure,
    state::TenantId,
    telemetry::metrics::MetricSample,
};

/// Maximum number of members that one request is tried on.
const MAX_ATTEMPTS: usize = 3;
/// Marks a request that has been forwarded twice. It does not start with `KV-`, because handlers reject unknown headers of that kind.
const SECOND_HOP: &str = "kvfleet-second-hop";
/// Tells the first member the shard to which the second has forwarded a request.
const SERVING_SHARD: &str = "kvfleet-shard";
/// Upper bound of the time until `access.json` counts a new shard, in seconds. The kubelet takes a minute or two.
const SHARD_COUNT_DELAY: u64 = 600;
/// Age in seconds up to which a token ignores a cached absence of its tenant. It exceeds the lifetime of that.
const NEW_TOKEN_AGE: u64 = 15;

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
    pub shard: u32,
    pub share_key: TenantId,
}

/// The parameters of a search for a tenant.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// Its name must be a DNS label.
    pub tenant: TenantRef<&'a str>,
    /// A login has none.
    pub credential: Option<&'a Credential>,
    pub routing: Routing,
    /// The number of shards in `access.json`.
    pub shards: u32,
    pub deadline: Instant,
}

/// Whether a token names a shard that is not among the cluster's `shards`, and is too old to come from a new one.
pub fn is_shard_removed(credential: &Credential, shards: u32) -> bool {
    credential.tenant().is_some_and(|tenant| tenant.shard >= shards) && is_older_than(credential, SHARD_COUNT_DELAY)
}

fn is_older_than(credential: &Credential, seconds: u64) -> bool {
    credential.issued_at().is_some_and(|at| at.saturating_add(seconds) < unix_seconds())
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

    /// Tests whether a token with this `shard` claim may belong to a tenant of any origin.
    ///
    /// An absent claim reads as 0. Release 0.1.0 wrote none on any shard, so a member that knows no other shard accepts it from a client.
    pub fn ignores_shard_claim(&self, claimed: u32, is_forwarded: impl FnOnce() -> bool) -> bool {
        claimed == 0 && self.links.is_none() && !is_forwarded()
    }

    pub fn knows_other_shards(&self) -> bool {
        self.links.is_some()
    }

    /// Returns the host of a member of `shard`, and a future that resolves when that member is lost.
    pub async fn member_of(&self, shard: u32) -> Option<(std::net::IpAddr, impl Future<Output = ()> + Send + use<>)> {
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
    pub fn lookup_subject<'h>(&self, head: &'h Parts) -> Option<TenantRef<&'h str>> {
        head.extensions.get::<Forwarded>()?;
        lookup::parse(&head.uri, self.shard)
    }

    /// Returns the last known shard of a tenant, if it has been searched for. `shards` is the number of shards.
    pub fn cached_route(&self, tenant: TenantRef<&str>, shards: u32) -> Option<u32> {
        self.directory.route(tenant, shards)
    }

    /// Asks another shard whether it serves a tenant.
    pub async fn is_served_by(&self, shard: u32, tenant: TenantRef<&str>) -> bool {
        let Some(links) = &self.links else { return false };
        lookup::send(links, shard, tenant).await.is_some_and(|presence| presence.is_served)
    }

    /// Returns the shard that serves a tenant or is about to, which may be this one, or `None` if no shard has it.
    ///
    /// # Errors
    /// `no-leader` if the tenant is not found and a shard does not respond; `overloaded`.
    pub async fn locate(&self, app: &App, search: Search<'_>) -> Result<Option<u32>, Failure> {
        let Search {
            tenant,
            credential,
            routing,
            shards,
            deadline,
        } = search;
        let origin = tenant.origin.map(|(shard, _)| shard);
        let known = credential.zip(app.shard_count());
        let is_removed = known.is_some_and(|(credential, shards)| is_shard_removed(credential, shards));
        let removed = if is_removed { origin } else { None };
        let mut candidates = BTreeSet::from([self.shard]);
        if self.links.is_some() {
            candidates.extend((0..shards).chain(origin).chain(app.presence(tenant, self.shard).arrives_from));
        }
        let lookup = |shard| async move {
            let response = match &self.links {
                _ if shard == self.shard => return app.confirm_presence(tenant, shard, deadline).await.ok(),
                Some(links) if routing != Routing::Avoiding(shard) => lookup::send(links, shard, tenant).await,
                _ => None,
            };
            response.or((removed == Some(shard)).then(Presence::default))
        };
        let searcher = match (origin, credential) {
            (Some(_), Some(credential)) if is_older_than(credential, NEW_TOKEN_AGE) => Searcher::Token,
            (Some(_), _) => Searcher::NewToken,
            (None, Some(credential)) if credential.password().is_none() => Searcher::ExternalToken,
            (None, _) => Searcher::Login,
        };
        // If a token or another member says that the tenant is here, neither the cache nor a lagging view may deny it.
        let is_expected = origin == Some(self.shard) || routing == Routing::Fresh;
        if candidates.len() > 1 || !is_expected {
            let search = search::search(candidates, lookup);
            let found = self.directory.locate(tenant, searcher, routing, search, deadline).await?;
            if found.is_some() || !is_expected {
                return Ok(found);
            }
        }
        Ok(app
            .confirm_presence(tenant, self.shard, deadline)
            .await?
            .is_served
            .then_some(self.shard))
    }

    /// Returns the destination of a request for `shard`. A login has no credential.
    pub fn destination(&self, shard: u32, credential: Option<&Credential>) -> Destination {
        let share_key = self.share_keys.key_for(credential);
        Destination { shard, share_key }
    }

    /// Takes a slot for a request that is forwarded, or that waits for the commit of a move.
    pub fn acquire_slot(&self, destination: Destination) -> Result<Share, Failure> {
        self.slots.try_acquire(destination.share_key, 1).ok_or_else(|| {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            let detail = "this member is forwarding too many requests of the tenant to its shard; send fewer at a time, then try again";
            Failure::new(Code::Overloaded, detail).outcome(Outcome::NotApplied)
        })
    }

    /// Caches the shard that has served a client's request, if that took two hops. `sent_at` precedes the request.
    pub fn learn_route(&self, tenant: TenantRef<&str>, response: &mut Response, sent_at: Instant) {
        if let Some(shard) = lookup::shard_header(response.headers(), SERVING_SHARD) {
            response.headers_mut().remove(SERVING_SHARD);
            self.directory.insert(tenant, Some(shard), sent_at);
        }
    }

    /// Forwards a request to the tenant's shard and returns its response.
    ///
    /// # Errors
    /// `overloaded` or `draining`; `no-leader`, with the outcome, if that shard does not respond. After `not-applied`, `body` is intact.
    pub async fn forward(&self, destination: Destination, head: &Parts, body: &mut Body, kind: ResponseKind) -> Result<Response, Failure> {
        let shard = destination.shard;
        let is_forwarded = head.extensions.get::<Forwarded>().is_some();
        // Allow two hops at most, so that no request can loop.
        if is_forwarded && (head.headers.contains_key(SECOND_HOP) || self.links.is_none()) {
            return Err(shard_unavailable(shard, Outcome::NotApplied));
        }
        let Some(links) = &self.links else {
            let detail = format!(
                "the token is for shard {shard}, but this member knows only shard {}; send the request to a member of the token's shard",
                self.shard
            );
            return Err(Failure::new(Code::TokenInvalid, detail));
        };
        let slot = self.acquire_slot(destination)?;
        let can_retry = matches!(head.method, Method::GET | Method::HEAD) && body.is_end_stream();
        let mut request = outgoing_request(head, std::mem::take(body));
        for _ in 0..MAX_ATTEMPTS {
            let Some(link) = links.get(shard).await else { break };
            let Some(mut connection) = link.connection().await else { continue };
            let sent = tokio::select! {
                sent = connection.sender.try_send_request(request) => sent.map_err(|mut error| error.take_message()),
                () = link.lost() => Err(None),
                () = self.wait_closed(kind) => return Err(Failure::new(Code::Draining, "this member is shutting down; retry on another member")),
            };
            request = match sent {
                Ok(mut response) => {
                    if is_forwarded {
                        response.headers_mut().insert(SERVING_SHARD, shard.into());
                    }
                    return Ok(RelayedBody::wrap_response(response, link, connection, slot, self.wait_closed(kind)));
                }
                // No byte of the request was sent.
                Err(Some(unsent)) => unsent,
                Err(None) if can_retry => outgoing_request(head, Body::empty()),
                Err(None) => return Err(shard_unavailable(shard, Outcome::Unknown)),
            };
        }
        *body = request.into_body();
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
    match head.extensions.get::<Forwarded>() {
        Some(Forwarded) => headers.insert(SECOND_HOP, 1.into()),
        None => headers.remove(SECOND_HOP),
    };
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
