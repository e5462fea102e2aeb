//! Applies the TLS mode to requests that arrive without TLS. The mode is read for each request, so a change also affects open connections.

use std::{
    collections::HashSet,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    body::Body,
    http::{HeaderMap, Request, StatusCode, header, request::Parts},
    response::Response,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures::future::{BoxFuture, Either};
use hyper::body::{Body as _, Frame};
use kvfleet_api::{Code, access::TlsMode, path::TENANTS, token::Claims};
use kvfleet_identity::password;
use tokio::time::Instant;

use crate::{locked::Locked, net::data_tls::DataTls, protocol::problem::Failure};

/// A tenant is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Limit on the tenants that are logged in one interval.
const MAX_LOGGED_TENANTS: usize = 1_024;

/// Request extension that marks a plain request while TLS is required. The handler rejects it, so that it is counted and logged like any
/// other failure.
#[derive(Clone, Copy, Debug)]
struct LacksTls;

/// Rejects a request that arrived without TLS while TLS is required.
pub(crate) fn check_tls(head: &Parts) -> Result<(), Failure> {
    if head.extensions.get::<LacksTls>().is_some() {
        let detail = "this cluster requires TLS: use https:// with the same host and port, and trust the cluster's data CA";
        return Err(Failure::new(Code::TlsRequired, detail));
    }
    Ok(())
}

pub(crate) struct PlainRequests {
    tls: Arc<DataTls>,
    count: AtomicU64,
    /// The start of the log interval, and the tenants that were logged since.
    logged: Locked<(Instant, HashSet<String>)>,
}

impl PlainRequests {
    pub(crate) fn new(tls: Arc<DataTls>) -> Arc<Self> {
        Arc::new(PlainRequests {
            tls,
            count: AtomicU64::new(0),
            logged: Locked::new((Instant::now(), HashSet::new())),
        })
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Passes a plain request to `handler`. While TLS is off, only a feed costs an allocation.
    pub(crate) fn handle<F>(
        self: &Arc<Self>,
        mut request: Request<Body>,
        handler: impl FnOnce(Request<Body>) -> F,
    ) -> Either<F, BoxFuture<'static, Response>>
    where
        F: Future<Output = Response> + Send + 'static,
    {
        self.count.fetch_add(1, Ordering::Relaxed);
        let path = request.uri().path();
        let target = match self.tls.mode() {
            TlsMode::Off if !path.ends_with("/changes") => None,
            TlsMode::Off | TlsMode::Optional => path.strip_prefix(TENANTS).and_then(|rest| rest.split_once('/')),
            _ => {
                request.extensions_mut().insert(LacksTls);
                None
            }
        };
        let Some((tenant, resource)) = target else {
            return Either::Left(handler(request));
        };
        let is_feed = resource == "changes";
        let is_key = resource.starts_with("keys/");
        let own = matches!(tenant, "@me" | "%40me").then(|| subject(request.headers()));
        let tenant = own.flatten().unwrap_or_else(|| tenant.to_owned());
        let this = Arc::clone(self);
        let responding = handler(request);
        Either::Right(Box::pin(async move {
            let response = responding.await;
            // These statuses prove that the caller belongs to the tenant, so nobody else can put a name in the log.
            let is_admitted = response.status().as_u16() < 400 || (is_key && response.status() == StatusCode::NOT_FOUND);
            if is_admitted && this.tls.mode() == TlsMode::Optional {
                this.log(tenant);
            }
            let has_length = response.body().size_hint().exact().is_some() || response.headers().contains_key(header::CONTENT_LENGTH);
            if !is_feed || has_length {
                return response;
            }
            let tls = Arc::clone(&this.tls);
            response.map(|body| Body::new(PlainFeed { body, tls }))
        }))
    }

    /// Counts plain traffic of another protocol. `tenant` must have been admitted.
    pub(crate) fn record(&self, tenant: Option<&str>) {
        self.count.fetch_add(1, Ordering::Relaxed);
        if let Some(tenant) = tenant
            && self.tls.mode() == TlsMode::Optional
        {
            self.log(tenant.to_owned());
        }
    }

    fn log(&self, tenant: String) {
        let (since, logged) = &mut *self.logged.lock();
        if since.elapsed() >= LOG_INTERVAL {
            *since = Instant::now();
            logged.clear();
        }
        if logged.len() < MAX_LOGGED_TENANTS && !logged.contains(&tenant) {
            tracing::info!(
                tenant,
                "a client of the tenant uses plain HTTP or Redis, and would be rejected if TLS were required"
            );
            logged.insert(tenant);
        }
    }
}

/// Returns the tenant that the request's token names, without verifying the token.
fn subject(headers: &HeaderMap) -> Option<String> {
    let token = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?.1.trim();
    if password::is_candidate(token) {
        return password::prefix(token).map(str::to_owned);
    }
    let payload = token.split('.').nth(1)?;
    let claims: Claims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).ok()?).ok()?;
    Some(claims.sub)
}

/// A feed on a plain connection. Once TLS is required, it aborts the connection instead of sending its next chunk.
struct PlainFeed {
    body: Body,
    tls: Arc<DataTls>,
}

impl hyper::body::Body for PlainFeed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.tls.mode() > TlsMode::Optional {
            return Poll::Ready(Some(Err(axum::Error::new(io::Error::from(io::ErrorKind::ConnectionAborted)))));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
