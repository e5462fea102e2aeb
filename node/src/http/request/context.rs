//! The state of a request while it is handled, and the steps that all handlers share: authentication, common parameters and the deadline.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderName, request::Parts},
};
use kvfleet_api::{
    header as kv,
    record::{Ack, Consistency},
};
use tokio::time::Instant;

use super::{
    body::RequestBody,
    caller::{self, Caller},
    expiry, headers,
    query::Query,
    reject,
    trace::TraceContext,
};
use crate::{
    app::{CountAs, Principal, ReadInfo, ReadOptions, unauthenticated},
    auth::{AuthError, Credential, LastToken},
    http::{
        port::DataPort,
        relay::{Destination, Forwarded},
    },
    limits::rate::RateScope,
    protocol::problem::Failure,
    state::TenantId,
};

pub(in crate::http) struct RequestContext {
    pub(in crate::http) port: Arc<DataPort>,
    pub(in crate::http) head: Parts,
    pub(in crate::http) body: RequestBody,
    pub(in crate::http) trace: TraceContext,
    /// The revision that a read observed, once it is known.
    pub(in crate::http) revision: Option<u64>,
    /// The tenant of the request's token.
    pub(in crate::http) tenant: Option<TenantId>,
    /// `Some` if this member served the read alone. Holds the maximum age of the data, if that is known.
    pub(in crate::http) local_read: Option<Option<Duration>>,
    /// The tenant whose memory the compression of a large response is charged to, once it is known.
    pub(in crate::http) memory_tenant: Option<TenantId>,
    /// Set if a handler has found that the tenant is on another shard.
    pub(in crate::http) forward: Option<Destination>,
    /// `None` until the token is verified.
    caller: Option<Result<Caller, Failure>>,
}

impl RequestContext {
    pub(in crate::http) fn new(port: Arc<DataPort>, request: Request) -> Self {
        let (head, raw_body) = request.into_parts();
        RequestContext {
            port,
            body: RequestBody::new(raw_body, &head.headers),
            trace: TraceContext::from_headers(&head.headers),
            head,
            revision: None,
            tenant: None,
            local_read: None,
            memory_tenant: None,
            forward: None,
            caller: None,
        }
    }

    pub(in crate::http) fn headers(&self) -> &HeaderMap {
        &self.head.headers
    }

    /// Parses the query. Handlers do this before anything else but authentication, so that a misspelled parameter is reported as such.
    pub(in crate::http) fn query(&self) -> Result<Query, Failure> {
        Query::parse(self.head.uri.query())
    }

    /// Counts the query parameters of this name.
    pub(in crate::http) fn query_count(&self, name: &str) -> usize {
        let pairs = self.head.uri.query().unwrap_or_default().split('&');
        pairs.filter(|pair| pair.split('=').next() == Some(name)).count()
    }

    /// Verifies the request's token. A failure is reported by [`RequestContext::principal`], so that a public resource can ignore it.
    /// Returns the result for a ServiceAccount or OIDC token, which needs [`RequestContext::bind_external`] next.
    pub(in crate::http) fn authenticate(&mut self, last: &LastToken) -> Option<Result<Arc<Credential>, AuthError>> {
        let verified = self.port.auth.authenticate_with(self.headers(), last);
        self.caller = match &verified {
            Ok(credential) => caller::by_token(&self.port, &self.head, credential).map(Ok),
            Err(AuthError::UnknownIssuerKey) => None,
            Err(error) => Some(Err(unauthenticated(*error))),
        };
        self.caller.is_none().then_some(verified)
    }

    /// Identifies the bearer of a ServiceAccount or OIDC token in the tenant of the path or, without one, of the `tenant` parameter.
    /// Waits briefly for a key that the issuer has just added.
    pub(in crate::http) async fn bind_external(&mut self, mut verified: Result<Arc<Credential>, AuthError>, path_tenant: &str) {
        if verified.is_err()
            && let Ok(deadline) = self.deadline()
        {
            self.port.auth.wait_for_key(&self.head.headers, deadline).await;
            verified = self.port.auth.authenticate(self.headers());
        }
        let credential = match verified {
            Ok(credential) => credential,
            Err(error) => {
                self.caller = Some(Err(unauthenticated(error)));
                return;
            }
        };
        let tenant = match path_tenant {
            "" => self
                .query()
                .and_then(|mut query| query.take("tenant"))
                .map(Option::unwrap_or_default),
            name => Ok(name.to_owned()),
        };
        let forwarded = self.forwarded();
        self.caller = Some(match (tenant, self.deadline()) {
            (Ok(tenant), Ok(deadline)) => caller::by_grant(&self.port, forwarded, &credential, &tenant, deadline).await,
            (Err(failure), _) | (_, Err(failure)) => Err(failure),
        });
    }

    /// Returns the mark of a request that another member has forwarded.
    pub(in crate::http) fn forwarded(&self) -> Option<Forwarded> {
        self.head.extensions.get().copied()
    }

    /// Returns the caller. Every handler calls this first, which leaves the body unread for forwarding.
    pub(in crate::http) fn principal(&mut self) -> Result<Principal, Failure> {
        match &self.caller {
            Some(Ok(Caller::Local(principal))) => {
                self.tenant = Some(self.port.app.storage_id(principal));
                Ok(principal.clone())
            }
            Some(Ok(Caller::Remote(destination))) => {
                self.forward = Some(*destination);
                Err(caller::other_shard())
            }
            Some(Err(Failure(problem))) => Err(Failure(problem.clone())),
            None => Err(unauthenticated(AuthError::Missing)),
        }
    }

    /// Returns the caller if its tenant is on this shard.
    pub(in crate::http) fn local_principal(&self) -> Option<&Principal> {
        match &self.caller {
            Some(Ok(Caller::Local(principal))) => Some(principal),
            _ => None,
        }
    }

    /// The rate limit scope that the request is charged to.
    pub(in crate::http) fn rate_scope(&self) -> RateScope {
        if self.local_read.is_some() {
            RateScope::Local
        } else {
            RateScope::Leader
        }
    }

    /// The deadline from `KV-Timeout`, or else from the cluster's default.
    pub(in crate::http) fn deadline(&self) -> Result<Instant, Failure> {
        let requested = headers::text(self.headers(), &const { HeaderName::from_static(kv::TIMEOUT) })?;
        let parse = |text| expiry::duration(text).ok_or_else(|| reject::parameter("KV-Timeout", "write a duration such as 500ms or 2s"));
        self.port.app.deadline(requested.map(parse).transpose()?)
    }

    /// Parses `consistency`, `max_staleness` and `min_revision` of a read.
    pub(in crate::http) fn read_options(&mut self, query: &mut Query) -> Result<ReadOptions, Failure> {
        let parse = |text: String| {
            expiry::duration(&text).ok_or_else(|| reject::parameter("max_staleness", "write a duration such as 500ms or 5s"))
        };
        let requested = query.take("max_staleness")?.map(parse).transpose()?;
        let bound = requested.unwrap_or(Consistency::MAX_STALENESS);
        let consistency = match query.take("consistency")? {
            None => Consistency::Linearizable,
            Some(name) => Consistency::parse(&name, bound)
                .ok_or_else(|| reject::parameter("consistency", "must be linearizable, leader, bounded or any"))?,
        };
        if requested.is_some() && !matches!(consistency, Consistency::Bounded(_)) {
            return Err(reject::parameter("max_staleness", "requires consistency=bounded"));
        }
        if matches!(consistency, Consistency::Bounded(_) | Consistency::Any) {
            self.local_read = Some(None);
        }
        Ok(ReadOptions {
            consistency,
            min_revision: query.number("min_revision")?,
            count_as: CountAs::Request,
        })
    }

    /// Parses `ack` of a write.
    pub(in crate::http) fn ack(&self, query: &mut Query) -> Result<Ack, Failure> {
        let name = query.take("ack")?;
        name.map_or(Ok(Ack::Quorum), |name| {
            Ack::parse(&name).ok_or_else(|| reject::parameter("ack", "must be quorum or all"))
        })
    }

    /// Stores the revision, tenant and staleness of a read for the response.
    pub(in crate::http) fn record_read(&mut self, info: &ReadInfo) {
        self.revision = Some(info.revision);
        self.memory_tenant = Some(info.tenant);
        if let Some(age) = &mut self.local_read {
            *age = info.age;
        }
    }
}
