//! The admin port of a member: what the operator sees of a group and does to it.
//!
//! In: the operator's certificate and the address of a member. Out: the answers of [`kvfleet_api::admin`]. A member is believed because of
//! the identity in its certificate, never because of its address: pods move, and another cluster's pod may have taken the address over.
//! A call that may have had an effect is never repeated behind the caller's back.

mod connections;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use hyper::{
    Method, Request, StatusCode,
    header::{CONTENT_TYPE, HOST},
};
use kvfleet_api::{
    Code, Problem,
    admin::{
        EPOCH_HEADER, Fenced, Initialize, MemberReport, MembersChanged, NewMember, Rebuild, Released, SHARD_HEADER, Settings,
        SettingsStatus,
    },
    path,
    tenant::{DeleteMode, RateLimit, TenantConfig, TenantStatus},
    v0_1,
};
use kvfleet_identity::TlsMaterial;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use self::connections::ConnectionPool;
use crate::tls::TlsError;

/// A member that is alive answers within a heartbeat or an election; one that is not must not hold up the others.
const TIMEOUT: Duration = Duration::from_secs(6);

/// A new group of 0.2.0 is ready before it has raised its feature level, which it tries every 2 s.
const LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(250);
const LEVEL_POLLS: u32 = 20;

/// The body of a call that has none.
const NO_BODY: Option<&()> = None;

/// The operator's side of the connection, PEM.
#[derive(Clone)]
pub struct AdminTls {
    /// `ca.crt`: the certificates that members' certificates may end at.
    pub ca_pem: Vec<u8>,
    /// `tls.crt`: the operator's own chain.
    pub cert_pem: Vec<u8>,
    /// `tls.key`.
    pub key_pem: Vec<u8>,
}

impl std::fmt::Debug for AdminTls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("AdminTls(..)")
    }
}

/// What keeps a caller from writing after another has taken its place.
pub trait Fence: std::fmt::Debug + Send + Sync + 'static {
    /// The epoch that a call carries.
    fn epoch(&self) -> u64;
    /// How long a write that begins now may take; none: it must not be sent.
    fn time_to_write(&self) -> Option<Duration>;
    /// A member has answered that this is the highest epoch that it has seen.
    fn observe(&self, epoch: u64);
}

/// Why a call gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The member refused.
    #[error("{} ({})", .0.detail, .0.code_text())]
    Refused(Box<Problem>),
    /// The member could not be reached, or the connection broke: whether a write took effect is not known.
    #[error("the member at {address} cannot be reached")]
    Transport {
        /// Its admin port.
        address: SocketAddr,
        /// What went wrong.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The write was stopped by the client's [`Fence`] or by the member's epoch, and had no effect.
    #[error("the write was fenced off: another operator may be active")]
    Fenced,
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// An answer that is none of the contract's.
    #[error("the member at {address} gave an unexpected answer {status}: {body}")]
    Unexpected {
        /// Its admin port.
        address: SocketAddr,
        /// The status.
        status: u16,
        /// The beginning of the body.
        body: String,
    },
}

impl Error {
    /// The code of a refusal.
    pub fn code(&self) -> Option<Code> {
        match self {
            Error::Refused(problem) => Some(problem.code),
            Error::Transport { .. } | Error::Fenced | Error::Tls(_) | Error::Unexpected { .. } => None,
        }
    }

    /// Whether the same call may succeed later, here or at another member. Every call of this client may be repeated: each names what it
    /// is about by uid or generation.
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
    /// A client that believes only members of `cluster_id`.
    ///
    /// # Errors
    /// [`Error::Tls`] when the certificates or the key cannot be used.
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

    /// The same client for the members of one shard: an address may have passed to a pod of another, whose certificate is as good.
    #[must_use]
    pub fn in_shard(mut self, shard: u32) -> Self {
        self.shard = Some(shard);
        self
    }

    /// The same client, whose every call carries the fence's epoch and whose writes ask it first.
    #[must_use]
    pub fn with_fence(mut self, fence: impl Fence) -> Self {
        self.fence = Some(Arc::new(fence));
        self
    }

    /// What the member knows of itself and its group.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn members(&self, address: SocketAddr) -> Result<MemberReport, Error> {
        self.call(address, Method::GET, path::admin::MEMBERS, NO_BODY).await
    }

    /// Forms the group; repeated for the same formation it changes nothing.
    ///
    /// # Errors
    /// [`Code::Conflict`] when the member is part of another formation.
    pub async fn initialize(&self, address: SocketAddr, formation: &Initialize) -> Result<(), Error> {
        let result = self.call::<IgnoredAny>(address, Method::POST, path::admin::INITIALIZE, Some(formation));
        result.await.map(drop)
    }

    /// Makes this member the only voter of a new group; repeated for the same term it changes nothing.
    ///
    /// # Errors
    /// [`Code::Conflict`] when it is another member, or its group has a quorum.
    pub async fn rebuild(&self, address: SocketAddr, rebuild: &Rebuild) -> Result<(), Error> {
        let result = self.call::<IgnoredAny>(address, Method::POST, path::admin::REBUILD, Some(rebuild));
        result.await.map(drop)
    }

    /// Makes a blank member a learner. It votes once it is [promoted](AdminClient::promote).
    ///
    /// # Errors
    /// [`Code::Conflict`] with the rule that the change would break; retryable where time can help.
    pub async fn add_member(&self, address: SocketAddr, new: &NewMember) -> Result<MembersChanged, Error> {
        self.call(address, Method::POST, path::admin::MEMBERS, Some(new)).await
    }

    /// Lets a learner vote.
    ///
    /// # Errors
    /// As [`AdminClient::add_member`].
    pub async fn promote(&self, address: SocketAddr, id: u64) -> Result<MembersChanged, Error> {
        self.call(address, Method::POST, &path::of(path::admin::PROMOTE, id), NO_BODY).await
    }

    /// Takes a member out for good; one that is not there is out already.
    ///
    /// # Errors
    /// As [`AdminClient::add_member`].
    pub async fn remove_member(&self, address: SocketAddr, id: u64) -> Result<MembersChanged, Error> {
        self.call(address, Method::DELETE, &path::of(path::admin::MEMBER, id), NO_BODY)
            .await
    }

    /// Lets a blank member take the place of a voter. While it catches up the answer is that it is not done; send it again, or follow it
    /// with [`AdminClient::members`] of the leader.
    ///
    /// # Errors
    /// As [`AdminClient::add_member`].
    pub async fn replace_member(&self, address: SocketAddr, old: u64, new: &NewMember) -> Result<MembersChanged, Error> {
        self.call(address, Method::POST, &path::of(path::admin::REPLACE, old), Some(new))
            .await
    }

    /// Lets a quarantined member put its data aside and start as a new one, if its leader allows it.
    ///
    /// # Errors
    /// [`Code::Conflict`] with the reason why not (yet).
    pub async fn release(&self, address: SocketAddr) -> Result<Released, Error> {
        self.call(address, Method::POST, path::admin::RELEASE, NO_BODY).await
    }

    /// Hands leadership to another voter; nothing to do on a follower.
    ///
    /// # Errors
    /// [`Code::Conflict`] when no other voter can take it.
    pub async fn transfer_leadership(&self, address: SocketAddr) -> Result<(), Error> {
        let result = self.call::<IgnoredAny>(address, Method::POST, path::admin::TRANSFER, NO_BODY);
        result.await.map(drop)
    }

    /// The same, to one of these voters. A member of an earlier version chooses among all voters.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn transfer_leadership_to(&self, address: SocketAddr, voters: &[u64]) -> Result<(), Error> {
        let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
        let path = format!("{}?to={}", path::admin::TRANSFER, voters.join(","));
        self.call::<IgnoredAny>(address, Method::POST, &path, NO_BODY).await.map(drop)
    }

    /// Takes the member out of service, or back into it.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn put_fenced(&self, address: SocketAddr, fenced: Fenced) -> Result<(), Error> {
        self.call::<IgnoredAny>(address, Method::PUT, path::admin::FENCED, Some(&fenced))
            .await
            .map(drop)
    }

    /// All tenants, released ones too.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn tenants(&self, address: SocketAddr) -> Result<Vec<TenantStatus>, Error> {
        self.call(address, Method::GET, path::admin::TENANTS, NO_BODY).await
    }

    /// One tenant; none when the name is free.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn tenant(&self, address: SocketAddr, name: &str) -> Result<Option<TenantStatus>, Error> {
        match self.call(address, Method::GET, &path::of(path::admin::TENANT, name), NO_BODY).await {
            Err(Error::Refused(problem)) if problem.status == StatusCode::NOT_FOUND.as_u16() => Ok(None),
            other => other.map(Some),
        }
    }

    /// Creates a tenant or replaces its configuration, on a member of any release.
    ///
    /// A group of 0.2.0 below feature level 3 enforces no rate limit and cannot store the default one. If its level is held, or does not rise within
    /// 5 s, it gets [`RateLimit::DEFAULT_0_2`], as the returned status shows; put the tenant again after the level has risen.
    ///
    /// # Errors
    /// [`Code::TenantNameTaken`]; [`Code::Conflict`] when a generation is below the stored one.
    pub async fn put_tenant(&self, address: SocketAddr, name: &str, config: &TenantConfig) -> Result<TenantStatus, Error> {
        let tenant = path::of(path::admin::TENANT, name);
        let problem = match self.call(address, Method::PUT, &tenant, Some(config)).await {
            Err(Error::Refused(problem)) => problem,
            result => return result,
        };
        match problem.code {
            // Only 0.1.0 lacks the first of the newer limits. Its body cannot be tried first: 0.2.0 would accept it, with a lower rate limit.
            Code::InvalidBody if problem.detail.contains("unknown field `maxListLength`") => {
                self.call(address, Method::PUT, &tenant, Some(&v0_1::tenant_request(config))).await
            }
            Code::NotYetSupported if config.limits.rate_limit == RateLimit::HIGHEST => {
                self.put_tenant_at_low_level(address, &tenant, config.clone()).await
            }
            _ => Err(Error::Refused(problem)),
        }
    }

    async fn put_tenant_at_low_level(&self, address: SocketAddr, path: &str, mut config: TenantConfig) -> Result<TenantStatus, Error> {
        if !self.settings(address).await?.settings.hold_level {
            for _ in 0..LEVEL_POLLS {
                tokio::time::sleep(LEVEL_POLL_INTERVAL).await;
                match self.call(address, Method::PUT, path, Some(&config)).await {
                    Err(error) if error.code() == Some(Code::NotYetSupported) => {}
                    result => return result,
                }
            }
        }
        config.limits.rate_limit = RateLimit::DEFAULT_0_2;
        self.call(address, Method::PUT, path, Some(&config)).await
    }

    /// Releases a tenant or destroys its data; a tenant that is not there is no error.
    ///
    /// # Errors
    /// [`Code::Conflict`] when the stored uid is another.
    pub async fn delete_tenant(&self, address: SocketAddr, name: &str, uid: &str, mode: DeleteMode) -> Result<(), Error> {
        let mode = match mode {
            DeleteMode::Release => "release",
            DeleteMode::Delete => "delete",
        };
        let path = format!("{}?mode={mode}&uid={uid}", path::of(path::admin::TENANT, name));
        self.call::<IgnoredAny>(address, Method::DELETE, &path, NO_BODY).await.map(drop)
    }

    /// The settings in force.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn settings(&self, address: SocketAddr) -> Result<SettingsStatus, Error> {
        self.call(address, Method::GET, path::admin::SETTINGS, NO_BODY).await
    }

    /// Replaces the settings of the shard, on a member of any release.
    ///
    /// # Errors
    /// [`Code::Conflict`] when the generation is below the stored one.
    pub async fn put_settings(&self, address: SocketAddr, settings: &Settings) -> Result<SettingsStatus, Error> {
        let body = v0_1::settings_request(settings);
        self.call(address, Method::PUT, path::admin::SETTINGS, Some(&body)).await
    }

    /// An answer without a body is read as JSON's `null`.
    async fn call<T: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: Method,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<T, Error> {
        let transport = |source| Error::Transport { address, source };
        let (mut request, mut timeout) = (
            Request::builder().method(&method).uri(path).header(HOST, address.to_string()),
            TIMEOUT,
        );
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
            // Callers take a conflict for a statement about what they sent.
            let is_fenced = problem.pointer.as_deref() == Some(EPOCH_HEADER);
            return Err(if is_fenced { Error::Fenced } else { Error::Refused(problem) });
        }
        serde_json::from_slice(if body.is_empty() { b"null" } else { &body }).map_err(unexpected)
    }
}
