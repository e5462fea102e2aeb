//! The state of a request while it is handled, and the steps that all handlers share: authentication, common parameters and the deadline.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderName, request::Parts},
};
use kvfleet_api::{
    Code, header as kv,
    record::{Ack, Consistency},
    token::Claims,
};
use tokio::time::Instant;

use super::{body::RequestBody, expiry, headers, query::Query, reject, trace::TraceContext};
use crate::{
    app::{CountAs, Principal, ReadInfo, ReadOptions},
    auth::{AuthError, Authenticator},
    http::port::DataPort,
    limits::rate::RateScope,
    protocol::problem::Failure,
    state::TenantId,
};

/// Verifies the token in these headers and returns its claims.
pub(in crate::http) fn authenticate(auth: &Authenticator, headers: &HeaderMap) -> Result<Arc<Claims>, Failure> {
    auth.authenticate(headers).map_err(|rejection| {
        let code = match rejection {
            AuthError::Missing => Code::TokenMissing,
            AuthError::Invalid(_) => Code::TokenInvalid,
            AuthError::Expired => Code::TokenExpired,
        };
        Failure::new(code, rejection.to_string())
    })
}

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
    /// Set if the token is valid and names another shard.
    pub(in crate::http) forward_claims: Option<Arc<Claims>>,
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
            forward_claims: None,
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

    /// Authenticates the caller.
    pub(in crate::http) fn principal(&mut self) -> Result<Principal, Failure> {
        self.claims().map(Principal::Bearer)
    }

    pub(in crate::http) fn claims(&mut self) -> Result<Arc<Claims>, Failure> {
        let claims = authenticate(&self.port.auth, self.headers())?;
        if !self.port.relay.is_own_shard(claims.shard, &self.head) {
            // The tenant id means another tenant on this shard, so no handler may see it. Every handler authenticates first, which leaves
            // the body unread for forwarding.
            self.forward_claims = Some(claims);
            return Err(Failure::new(Code::TokenInvalid, "the token is for another shard"));
        }
        self.tenant = Some(TenantId(claims.tid));
        Ok(claims)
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
        let requested = headers::text(self.headers(), &HeaderName::from_static(kv::TIMEOUT))?;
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
