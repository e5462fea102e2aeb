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

use super::{body::Upload, expiry, headers, query::Query, refuse, trace::Trace};
use crate::{
    app::{Counts, Principal, Reading, Seen},
    auth::{Authenticator, Rejection},
    http::port::Port,
    limits::rate::Way,
    protocol::problem::Failure,
    state::TenantId,
};

/// What the token in these headers says, if it is good now.
pub(in crate::http) fn claims(auth: &Authenticator, headers: &HeaderMap) -> Result<Arc<Claims>, Failure> {
    auth.authenticate(headers).map_err(|rejection| {
        let code = match rejection {
            Rejection::Missing => Code::TokenMissing,
            Rejection::Invalid(_) => Code::TokenInvalid,
            Rejection::Expired => Code::TokenExpired,
        };
        Failure::new(code, rejection.to_string())
    })
}

/// A request under way.
pub(in crate::http) struct Call {
    pub(in crate::http) port: Arc<Port>,
    pub(in crate::http) head: Parts,
    pub(in crate::http) upload: Upload,
    pub(in crate::http) trace: Trace,
    /// What a read speaks of, once it is known: the state's revision.
    pub(in crate::http) revision: Option<u64>,
    /// Whose token came with it.
    pub(in crate::http) tenant: Option<TenantId>,
    /// Whether the answer came from this member alone, and how old what it saw may have been, if that is known.
    pub(in crate::http) local: Option<Option<Duration>>,
    /// Whose memory a large answer may take to be compressed, once that is known.
    pub(in crate::http) reader: Option<TenantId>,
    /// The token, if it is genuine and names another shard.
    pub(in crate::http) elsewhere: Option<Arc<Claims>>,
}

impl Call {
    pub(in crate::http) fn new(port: Arc<Port>, request: Request) -> Self {
        let (head, body) = request.into_parts();
        Call {
            port,
            upload: Upload::new(body, &head.headers),
            trace: Trace::of(&head.headers),
            head,
            revision: None,
            tenant: None,
            local: None,
            reader: None,
            elsewhere: None,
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
    pub(in crate::http) fn count_in_query(&self, name: &str) -> usize {
        let pairs = self.head.uri.query().unwrap_or_default().split('&');
        pairs.filter(|pair| pair.split('=').next() == Some(name)).count()
    }

    /// Who calls; the token is genuine.
    pub(in crate::http) fn principal(&mut self) -> Result<Principal, Failure> {
        self.claims().map(Principal::Bearer)
    }

    pub(in crate::http) fn claims(&mut self) -> Result<Arc<Claims>, Failure> {
        let claims = claims(&self.port.auth, self.headers())?;
        if !self.port.relay.is_own_shard(claims.shard, &self.head) {
            // Its numbers mean another tenant here, so no handler gets it. Each begins with this call, and leaves the body to be forwarded.
            self.elsewhere = Some(claims);
            return Err(Failure::new(Code::TokenInvalid, "the token is for another shard"));
        }
        self.tenant = Some(TenantId(claims.tid));
        Ok(claims)
    }

    /// Where it counts in its tenant's rate.
    pub(in crate::http) fn way(&self) -> Way {
        if self.local.is_some() { Way::Local } else { Way::Leader }
    }

    /// How long the caller waits: `KV-Timeout`, else the cluster's default.
    pub(in crate::http) fn deadline(&self) -> Result<Instant, Failure> {
        let wanted = headers::text(self.headers(), &HeaderName::from_static(kv::TIMEOUT))?;
        let parse = |text| expiry::duration(text).ok_or_else(|| refuse::parameter("KV-Timeout", "write a duration such as 500ms or 2s"));
        self.port.app.deadline(wanted.map(parse).transpose()?)
    }

    /// `consistency=`, `max_staleness=` and `min_revision=`; reads only.
    pub(in crate::http) fn reading(&mut self, query: &mut Query) -> Result<Reading, Failure> {
        let parse = |text: String| {
            expiry::duration(&text).ok_or_else(|| refuse::parameter("max_staleness", "write a duration such as 500ms or 5s"))
        };
        let wanted = query.take("max_staleness")?.map(parse).transpose()?;
        let bound = wanted.unwrap_or(Consistency::MAX_STALENESS);
        let consistency = match query.take("consistency")? {
            None => Consistency::Linearizable,
            Some(name) => Consistency::parse(&name, bound)
                .ok_or_else(|| refuse::parameter("consistency", "it is linearizable, leader, bounded or any"))?,
        };
        if wanted.is_some() && !matches!(consistency, Consistency::Bounded(_)) {
            return Err(refuse::parameter("max_staleness", "it goes with consistency=bounded only"));
        }
        if matches!(consistency, Consistency::Bounded(_) | Consistency::Any) {
            self.local = Some(None);
        }
        Ok(Reading {
            consistency,
            min_revision: query.number("min_revision")?,
            counts: Counts::Request,
        })
    }

    /// `ack=`; writes only.
    pub(in crate::http) fn ack(&self, query: &mut Query) -> Result<Ack, Failure> {
        let name = query.take("ack")?;
        name.map_or(Ok(Ack::Quorum), |name| {
            Ack::parse(&name).ok_or_else(|| refuse::parameter("ack", "it is quorum or all"))
        })
    }

    /// Keeps what a read saw, for the headers.
    pub(in crate::http) fn saw(&mut self, seen: &Seen) {
        self.revision = Some(seen.revision);
        self.reader = Some(seen.tenant);
        if let Some(age) = &mut self.local {
            *age = seen.age;
        }
    }
}
