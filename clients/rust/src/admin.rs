//! Client for the admin port, through which the operator inspects and changes a group.
//!
//! Each method takes the address of a member and returns a type of [`kvfleet_api::admin`]. A member is authenticated by the identity in its
//! certificate, never by its address: pods move, and a pod of another cluster may have taken over the address. A request that may have had
//! an effect is never retried automatically.

mod connections;
mod endpoint;

pub use endpoint::Endpoint;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use hyper::{
    Method, Request, StatusCode,
    header::{CONTENT_TYPE, HOST},
};
use kvfleet_api::{
    Code, Problem,
    access::{AccessReport, IssuerKeySet},
    admin::{
        EPOCH_HEADER, Fenced, Initialize, MemberReport, MembersChanged, NewMember, Rebuild, Released, SHARD_HEADER, Settings,
        SettingsStatus,
    },
    backup::NoteRequest,
    moves::{MoveRequest, MoveState, ShardMoves},
    path,
    tenant::{DeleteMode, TenantReport, TenantRequest},
};
use kvfleet_identity::TlsMaterial;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use self::connections::ConnectionPool;
use crate::tls::TlsError;

/// A healthy member responds within a heartbeat or an election. An unresponsive one must not delay requests to the others.
const TIMEOUT: Duration = Duration::from_secs(6);

const NO_BODY: Option<&()> = None;

/// The operator's TLS credentials in PEM form.
#[derive(Clone)]
pub struct AdminTls {
    /// `ca.crt`: the CA certificates that members' certificates must chain to.
    pub ca_pem: Vec<u8>,
    /// `tls.crt`: the operator's certificate chain.
    pub cert_pem: Vec<u8>,
    /// `tls.key`: the operator's private key.
    pub key_pem: Vec<u8>,
}

impl std::fmt::Debug for AdminTls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("AdminTls(..)")
    }
}

/// Prevents an operator from writing after another instance has taken over.
pub trait Fence: std::fmt::Debug + Send + Sync + 'static {
    /// Returns the epoch to send with each request.
    fn epoch(&self) -> u64;
    /// Returns the time available to a write that starts now, or `None` if it must not be sent.
    fn time_to_write(&self) -> Option<Duration>;
    /// Records the highest epoch that a member has seen, as reported in its response.
    fn observe(&self, epoch: u64);
}

/// Error of an admin request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The member rejected the request.
    #[error("{} ({})", .0.detail, .0.code_text())]
    Refused(Box<Problem>),
    /// The member was unreachable, or the connection broke. A write may or may not have taken effect.
    #[error("the member at {address} cannot be reached")]
    Transport {
        /// The address of the admin port.
        address: SocketAddr,
        /// The underlying error.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The write was stopped by the client's [`Fence`] or by the member's epoch, and had no effect.
    #[error("the write was fenced off: another operator may be active")]
    Fenced,
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The response does not conform to the admin API.
    #[error("the member at {address} sent an unexpected response {status}: {body}")]
    Unexpected {
        /// The address of the admin port.
        address: SocketAddr,
        /// The HTTP status.
        status: u16,
        /// The beginning of the body.
        body: String,
    },
}

impl Error {
    /// Returns the error code if the member rejected the request.
    pub fn code(&self) -> Option<Code> {
        match self {
            Error::Refused(problem) => Some(problem.code),
            Error::Transport { .. } | Error::Fenced | Error::Tls(_) | Error::Unexpected { .. } => None,
        }
    }

    /// Whether the same request may succeed later, on this member or another. Every request of this client is safe to retry, because it
    /// identifies its target by uid or generation.
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Refused(problem) => problem.retryable,
            Error::Transport { .. } | Error::Fenced => true,
            Error::Tls(_) => false,
            Error::Unexpected { status, .. } => *status >= 500,
        }
    }
}

/// A client for all members of one cluster. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct AdminClient {
    connections: Arc<ConnectionPool>,
    fence: Option<Arc<dyn Fence>>,
    shard: Option<u32>,
}

impl AdminClient {
    /// Creates a client that accepts only members of `cluster_id`.
    ///
    /// # Errors
    /// [`Error::Tls`] if the certificates or the key are invalid.
    pub fn new(material: &AdminTls, cluster_id: &str) -> Result<Self, Error> {
        let config = TlsMaterial::from_pem(&material.ca_pem, &material.cert_pem, &material.key_pem)
            .and_then(|material| material.client(cluster_id))
            .map_err(TlsError::from)?;
        Ok(AdminClient {
            connections: Arc::new(ConnectionPool::new(config)),
            fence: None,
            shard: None,
        })
    }

    /// Restricts the client to the members of one shard. An address may have passed to a pod of another shard, whose certificate is equally
    /// valid.
    #[must_use]
    pub fn in_shard(mut self, shard: u32) -> Self {
        self.shard = Some(shard);
        self
    }

    /// Sends the fence's epoch with every request, and checks the fence before every write.
    #[must_use]
    pub fn with_fence(mut self, fence: impl Fence) -> Self {
        self.fence = Some(Arc::new(fence));
        self
    }

    /// Returns the member's view of itself and its group.
    pub async fn members(&self, address: SocketAddr) -> Result<MemberReport, Error> {
        self.call(address, Method::GET, path::admin::MEMBERS, NO_BODY).await
    }

    /// Forms the group. Idempotent for the same formation.
    ///
    /// # Errors
    /// [`Code::Conflict`] if the member is part of another formation.
    pub async fn initialize(&self, address: SocketAddr, formation: &Initialize) -> Result<(), Error> {
        let result = self.call::<IgnoredAny>(address, Method::POST, path::admin::INITIALIZE, Some(formation));
        result.await.map(drop)
    }

    /// Makes this member the only voter of a new group. Idempotent for the same term.
    ///
    /// # Errors
    /// [`Code::Conflict`] if the receiver is not the survivor, or its group has a quorum.
    pub async fn rebuild(&self, address: SocketAddr, rebuild: &Rebuild) -> Result<(), Error> {
        let result = self.call::<IgnoredAny>(address, Method::POST, path::admin::REBUILD, Some(rebuild));
        result.await.map(drop)
    }

    /// Adds a blank member as a learner. It votes once it is [promoted](AdminClient::promote).
    ///
    /// # Errors
    /// [`Code::Conflict`] with the rule that the change would violate. The error is retryable if waiting can help.
    pub async fn add_member(&self, address: SocketAddr, new: &NewMember) -> Result<MembersChanged, Error> {
        self.call(address, Method::POST, path::admin::MEMBERS, Some(new)).await
    }

    /// Promotes a learner to voter. Fails like [`AdminClient::add_member`].
    pub async fn promote(&self, address: SocketAddr, id: u64) -> Result<MembersChanged, Error> {
        self.call(address, Method::POST, &path::of(path::admin::PROMOTE, id), NO_BODY).await
    }

    /// Removes a member permanently. Succeeds if the member is not in the group, and fails like [`AdminClient::add_member`].
    pub async fn remove_member(&self, address: SocketAddr, id: u64) -> Result<MembersChanged, Error> {
        self.call(address, Method::DELETE, &path::of(path::admin::MEMBER, id), NO_BODY)
            .await
    }

    /// Replaces a voter with a blank member. Fails like [`AdminClient::add_member`].
    ///
    /// While the new member catches up, the response has `done: false`. Repeat the request, or poll [`AdminClient::members`] on the leader.
    pub async fn replace_member(&self, address: SocketAddr, old: u64, new: &NewMember) -> Result<MembersChanged, Error> {
        self.call(address, Method::POST, &path::of(path::admin::REPLACE, old), Some(new))
            .await
    }

    /// Makes a quarantined member move its data aside and start as a new member, if its leader allows it.
    ///
    /// # Errors
    /// [`Code::Conflict`] with the reason why that is not allowed, or not yet.
    pub async fn release(&self, address: SocketAddr) -> Result<Released, Error> {
        self.call(address, Method::POST, path::admin::RELEASE, NO_BODY).await
    }

    /// Transfers leadership to another voter. Does nothing on a follower.
    ///
    /// # Errors
    /// [`Code::Conflict`] if no other voter can take over.
    pub async fn transfer_leadership(&self, address: SocketAddr) -> Result<(), Error> {
        let result = self.call::<IgnoredAny>(address, Method::POST, path::admin::TRANSFER, NO_BODY);
        result.await.map(drop)
    }

    /// Transfers leadership to one of `voters`.
    pub async fn transfer_leadership_to(&self, address: SocketAddr, voters: &[u64]) -> Result<(), Error> {
        let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
        let path = format!("{}?to={}", path::admin::TRANSFER, voters.join(","));
        self.call::<IgnoredAny>(address, Method::POST, &path, NO_BODY).await.map(drop)
    }

    /// Fences the member, which takes it out of service, or unfences it.
    pub async fn put_fenced(&self, address: SocketAddr, fenced: Fenced) -> Result<(), Error> {
        self.call::<IgnoredAny>(address, Method::PUT, path::admin::FENCED, Some(&fenced))
            .await
            .map(drop)
    }

    /// Returns all tenants, including released ones.
    pub async fn tenants(&self, address: SocketAddr) -> Result<Vec<TenantReport>, Error> {
        self.call(address, Method::GET, path::admin::TENANTS, NO_BODY).await
    }

    /// Returns a tenant, or `None` if there is no tenant with this name.
    pub async fn tenant(&self, address: SocketAddr, name: &str) -> Result<Option<TenantReport>, Error> {
        match self.call(address, Method::GET, &path::of(path::admin::TENANT, name), NO_BODY).await {
            Err(Error::Refused(problem)) if problem.status == StatusCode::NOT_FOUND.as_u16() => Ok(None),
            other => other.map(Some),
        }
    }

    /// Creates a tenant, or replaces its configuration, declared credentials, weight and options.
    ///
    /// # Errors
    /// [`Code::TenantNameTaken`], or [`Code::Conflict`] if a generation is lower than the stored one.
    pub async fn put_tenant(&self, address: SocketAddr, name: &str, request: &TenantRequest) -> Result<TenantReport, Error> {
        self.call(address, Method::PUT, &path::of(path::admin::TENANT, name), Some(request))
            .await
    }

    /// Returns the access files that the member uses.
    pub async fn access(&self, address: SocketAddr) -> Result<AccessReport, Error> {
        self.call(address, Method::GET, path::admin::ACCESS, NO_BODY).await
    }

    /// Returns the names of the issuers whose keys did not verify a recent token. Waits up to 4 s while there are none.
    pub async fn outdated_issuers(&self, address: SocketAddr) -> Result<Vec<String>, Error> {
        self.call(address, Method::GET, path::admin::ISSUER_KEYS, NO_BODY).await
    }

    /// Gives the member newer keys of an issuer than its `access.json` has.
    pub async fn put_issuer_keys(&self, address: SocketAddr, keys: &IssuerKeySet) -> Result<(), Error> {
        self.call::<IgnoredAny>(address, Method::PUT, path::admin::ISSUER_KEYS, Some(keys))
            .await
            .map(drop)
    }

    /// Releases a tenant or deletes its data. Succeeds if the tenant does not exist.
    ///
    /// # Errors
    /// [`Code::Conflict`] if the stored uid is different.
    pub async fn delete_tenant(&self, address: SocketAddr, name: &str, uid: &str, mode: DeleteMode) -> Result<(), Error> {
        let mode = match mode {
            DeleteMode::Release => "release",
            DeleteMode::Delete => "delete",
        };
        let path = format!("{}?mode={mode}&uid={uid}", path::of(path::admin::TENANT, name));
        self.call::<IgnoredAny>(address, Method::DELETE, &path, NO_BODY).await.map(drop)
    }

    /// Returns the settings in effect.
    pub async fn settings(&self, address: SocketAddr) -> Result<SettingsStatus, Error> {
        self.call(address, Method::GET, path::admin::SETTINGS, NO_BODY).await
    }

    /// Replaces the settings of the shard.
    ///
    /// # Errors
    /// [`Code::Conflict`] if the generation is lower than the stored one.
    pub async fn put_settings(&self, address: SocketAddr, settings: &Settings) -> Result<SettingsStatus, Error> {
        self.call(address, Method::PUT, path::admin::SETTINGS, Some(settings)).await
    }

    /// Lists the moves from and to the member's shard.
    pub async fn moves(&self, address: SocketAddr) -> Result<ShardMoves, Error> {
        self.call(address, Method::POST, path::admin::MOVES, None::<&()>).await
    }

    /// Runs a step of a move.
    pub async fn move_step(&self, address: SocketAddr, request: &MoveRequest) -> Result<MoveState, Error> {
        self.call(address, Method::POST, path::admin::MOVE, Some(request)).await
    }

    /// Stores a note of a restore unless it exists, and returns the stored text.
    pub async fn restore_note(&self, address: SocketAddr, request: &NoteRequest) -> Result<Option<String>, Error> {
        self.call(address, Method::POST, path::admin::TRANSFERS_NOTE, Some(request)).await
    }

    /// Sends a request and decodes the response. An empty body is decoded as JSON `null`.
    async fn call<T: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: Method,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<T, Error> {
        let transport = |source| Error::Transport { address, source };
        let mut request = Request::builder().method(&method).uri(path).header(HOST, address.to_string());
        let mut timeout = TIMEOUT;
        if let Some(fence) = &self.fence {
            request = request.header(EPOCH_HEADER, fence.epoch());
            if !method.is_safe() {
                timeout = timeout.min(fence.time_to_write().ok_or(Error::Fenced)?);
            }
        }
        if let Some(shard) = self.shard {
            request = request.header(SHARD_HEADER, shard);
        }
        let mut json = Vec::new();
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, "application/json");
            json = serde_json::to_vec(body).map_err(|error| transport(error.into()))?;
        }
        let request = request.body(json.into()).map_err(|error| transport(error.into()))?;
        let response = self.connections.send(address, request, timeout).await.map_err(transport)?;
        let status = response.status();
        let highest_epoch = response
            .headers()
            .get(EPOCH_HEADER)
            .and_then(|value| value.to_str().ok()?.parse().ok());
        if let Some((fence, highest_epoch)) = self.fence.as_ref().zip(highest_epoch) {
            fence.observe(highest_epoch);
        }
        let body = response.into_body();
        let unexpected = |_| Error::Unexpected {
            address,
            status: status.as_u16(),
            body: String::from_utf8_lossy(&body).chars().take(200).collect(),
        };
        if !status.is_success() {
            let problem: Box<Problem> = serde_json::from_slice(&body).map_err(unexpected)?;
            // A stale epoch gets its own error, because callers treat a conflict as a rejection of the request's content.
            let is_fenced = problem.pointer.as_deref() == Some(EPOCH_HEADER);
            return Err(if is_fenced { Error::Fenced } else { Error::Refused(problem) });
        }
        serde_json::from_slice(if body.is_empty() { b"null" } else { &body }).map_err(unexpected)
    }
}
