//! What every handler does with a request before its own work: who calls, which parameters, how long.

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

/// What the token in these headers says, if it is good now.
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

/// A request under way.
pub(in crate::http) struct RequestContext {
    pub(in crate::http) port: Arc<DataPort>,
    pub(in crate::http) head: Parts,
    pub(in crate::http) body: RequestBody,
    pub(in crate::http) trace: TraceContext,
    /// What a read speaks of, once it is known: the state's revision.
    pub(in crate::http) revision: Option<u64>,
    /// Whose token came with it.
    pub(in crate::http) tenant: Option<TenantId>,
    /// Whether the answer came from this member alone, and how old what it saw may have been, if that is known.
    pub(in crate::http) local_read: Option<Option<Duration>>,
    /// Whose memory a large answer may take to be compressed, once that is known.
    pub(in crate::http) memory_tenant: Option<TenantId>,
    /// The token, if it is genuine and names another shard.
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

    /// The parameters; before anything else is looked at, so that a misspelled one is told from a refused one.
    pub(in crate::http) fn query(&self) -> Result<Query, Failure> {
        Query::parse(self.head.uri.query())
    }

    /// How many members of this name the query has.
    pub(in crate::http) fn query_count(&self, name: &str) -> usize {
        let pairs = self.head.uri.query().unwrap_or_default().split('&');
        pairs.filter(|pair| pair.split('=').next() == Some(name)).count()
    }

    /// Who calls; the token is genuine.
    pub(in crate::http) fn principal(&mut self) -> Result<Principal, Failure> {
        self.claims().map(Principal::Bearer)
    }

    pub(in crate::http) fn claims(&mut self) -> Result<Arc<Claims>, Failure> {
        let claims = authenticate(&self.port.auth, self.headers())?;
        if !self.port.relay.is_own_shard(claims.shard, &self.head) {
            // Its numbers mean another tenant here, so no handler gets it. Each begins with this call, and leaves the body to be forwarded.
            self.forward_claims = Some(claims);
            return Err(Failure::new(Code::TokenInvalid, "the token is for another shard"));
        }
        self.tenant = Some(TenantId(claims.tid));
        Ok(claims)
    }

    /// Where it counts in its tenant's rate.
    pub(in crate::http) fn rate_scope(&self) -> RateScope {
        if self.local_read.is_some() {
            RateScope::Local
        } else {
            RateScope::Leader
        }
    }

    /// How long the caller waits: `KV-Timeout`, else the cluster's default.
    pub(in crate::http) fn deadline(&self) -> Result<Instant, Failure> {
        let requested = headers::text(self.headers(), &HeaderName::from_static(kv::TIMEOUT))?;
        let parse = |text| expiry::duration(text).ok_or_else(|| reject::parameter("KV-Timeout", "write a duration such as 500ms or 2s"));
        self.port.app.deadline(requested.map(parse).transpose()?)
    }

    /// `consistency=`, `max_staleness=` and `min_revision=`; reads only.
    pub(in crate::http) fn read_options(&mut self, query: &mut Query) -> Result<ReadOptions, Failure> {
        let parse = |text: String| {
            expiry::duration(&text).ok_or_else(|| reject::parameter("max_staleness", "write a duration such as 500ms or 5s"))
        };
        let requested = query.take("max_staleness")?.map(parse).transpose()?;
        let bound = requested.unwrap_or(Consistency::MAX_STALENESS);
        let consistency = match query.take("consistency")? {
            None => Consistency::Linearizable,
            Some(name) => Consistency::parse(&name, bound)
                .ok_or_else(|| reject::parameter("consistency", "it is linearizable, leader, bounded or any"))?,
        };
        if requested.is_some() && !matches!(consistency, Consistency::Bounded(_)) {
            return Err(reject::parameter("max_staleness", "it goes with consistency=bounded only"));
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

    /// `ack=`; writes only.
    pub(in crate::http) fn ack(&self, query: &mut Query) -> Result<Ack, Failure> {
        let name = query.take("ack")?;
        name.map_or(Ok(Ack::Quorum), |name| {
            Ack::parse(&name).ok_or_else(|| reject::parameter("ack", "it is quorum or all"))
        })
    }

    /// Keeps what a read saw, for the headers.
    pub(in crate::http) fn record_read(&mut self, info: &ReadInfo) {
        self.revision = Some(info.revision);
        self.memory_tenant = Some(info.tenant);
        if let Some(age) = &mut self.local_read {
            *age = info.age;
        }
    }
}
