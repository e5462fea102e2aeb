//! The client type, its settings, and the URLs of its requests.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kvfleet_api::{account::SessionTokens, path};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder, Response, redirect::Policy};

use super::{
    error::Error,
    lock_queues::LockQueues,
    origin::SecretOrigin,
    route::{ATTEMPT_TIMEOUT, NewPool, Pool, Route, parse_endpoints},
    session::Session,
    slots::Slots,
    token::{TokenFile, TokenSource},
    trust::Trust,
};

/// Percent-encodes everything except RFC 3986's unreserved characters and `/`, which the server treats as part of the key.
const KEY_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

const DEFAULT_RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// A client for one tenant. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    /// The first endpoint. Requests are built for it, and `route` directs them to the one in use.
    endpoint: Arc<str>,
    pub(super) route: Arc<Route>,
    pub(super) pool: Pool,
    pub(super) token: Arc<TokenSource>,
    /// Total time for retries. Zero disables them.
    pub(super) retry_timeout: Duration,
    pub(super) attempt_timeout: Duration,
    /// The caller's key, sent with every write that takes one.
    pub(super) idempotency_key: Option<Arc<str>>,
    /// `None` if the members may not support sequences.
    pub(super) slots: Option<Arc<Slots>>,
    pub(super) lock_queues: Arc<LockQueues>,
}

impl Client {
    /// Creates a client for the tenant at `endpoint` (`…/api/v1/tenants/<name>`), which may be a comma-separated list. An `https` endpoint
    /// is verified against the system's roots; use [`Client::builder`] for another CA.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if `endpoint` is not a tenant URL. [`Error::Tls`] or [`Error::Transport`] if the HTTP client cannot be built.
    pub fn new(endpoint: &str, token: &str) -> Result<Self, Error> {
        let tls = Trust::new(None).into_config()?;
        let new_pool = move || build_pool(default_http(), tls.clone());
        Self::assemble(endpoint, None, Box::new(new_pool), TokenSource::fixed(token))
    }

    /// Creates a client that shares the caller's HTTP client. It then cannot drop idle connections after a failure, and renews locks on the
    /// connections of other calls. [`ClientBuilder::http`](super::ClientBuilder::http) has neither limit.
    ///
    /// Build `http` with [`Policy::none`], because a redirect can turn a write into a read.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if `endpoint` is not a tenant URL.
    pub fn with_http(endpoint: &str, token: &str, http: reqwest::Client) -> Result<Self, Error> {
        Self::assemble(endpoint, None, Box::new(move || Ok(http.clone())), TokenSource::fixed(token))
    }

    pub(super) fn assemble(endpoints: &str, origin: Option<SecretOrigin>, new_pool: NewPool, token: TokenSource) -> Result<Self, Error> {
        let endpoints = parse_endpoints(endpoints)?;
        Ok(Client {
            endpoint: endpoints.first().map_or("", reqwest::Url::as_str).into(),
            route: Arc::new(Route::new(endpoints, origin, new_pool)?),
            pool: Pool::Calls,
            token: Arc::new(token),
            retry_timeout: DEFAULT_RETRY_TIMEOUT,
            attempt_timeout: ATTEMPT_TIMEOUT,
            idempotency_key: None,
            slots: Some(Arc::default()),
            lock_queues: Arc::default(),
        })
    }

    /// Makes the client reload its token from `file` after a 401. If the token has changed, the request is retried once with it.
    #[must_use]
    pub fn with_token_file(self, file: impl Into<PathBuf>) -> Self {
        let file = TokenFile::new(&self.token.current(), file.into());
        self.with_source(TokenSource::File(file))
    }

    pub(super) fn with_source(mut self, source: TokenSource) -> Self {
        self.token = Arc::new(source);
        self
    }

    pub(super) fn with_session(self, tokens: SessionTokens) -> Self {
        let session = Session::new(Arc::clone(&self.route), self.root_url(path::REFRESH), tokens);
        self.with_source(TokenSource::Session(session))
    }

    /// Sets how long a request is retried after a temporary error, such as a 429, a 503 or a broken connection. The default is 30 s.
    /// `Retry-After` is honored. A request takes at most one second longer, unless a large body is still making progress.
    ///
    /// - A write to records gets an `Idempotency-Key`. The server executes it only once, so it is retried even if its outcome is unknown.
    ///   If a retry is then refused, the error is that of the unanswered attempt, unless the client has ensured that it is never applied.
    /// - An import, and a change of tokens or users, is retried only if it certainly had no effect.
    #[must_use]
    pub fn with_retries(mut self, retry_timeout: Duration) -> Self {
        self.retry_timeout = retry_timeout;
        self
    }

    /// Sends each request once, and adds no `Idempotency-Key`. Feeds, watches, mirrors and locks still reconnect.
    #[must_use]
    pub fn without_retries(self) -> Self {
        self.with_retries(Duration::ZERO)
    }

    /// Sets how long an attempt may make no progress. The default of 6 s is the cluster's default request timeout plus 1 s.
    /// A longer time does not raise the server's timeout.
    #[must_use]
    pub fn with_attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = timeout;
        self
    }

    /// Avoids the headers that members of release 0.7.0 refuse, for tools that run during an upgrade. A put or a delete is then retried only
    /// if it certainly had no effect. Every other write gets a new `Idempotency-Key`.
    #[must_use]
    pub fn without_sequences(mut self) -> Self {
        self.slots = None;
        self
    }

    /// Returns a client that sends `key` as the `Idempotency-Key` of its writes. Use it for a single write. The key has 1 to 255 visible
    /// characters, such as a job id.
    ///
    /// Repeating the same write with the same key, even from another process, returns the first response and has no further effect. By
    /// default the server remembers a key for ten minutes. A different write with the same key fails with `idempotency-mismatch`.
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Client {
            idempotency_key: Some(key.into()),
            ..self.clone()
        }
    }

    /// Returns a client that neither retries nor sends the caller's idempotency key, for code with its own retry loop.
    pub(super) fn for_own_retries(&self) -> Self {
        Client {
            idempotency_key: None,
            ..self.clone().without_retries()
        }
    }

    /// Builds a request for one key under `resource`.
    pub(super) fn key_request(&self, method: Method, resource: &str, key: &str) -> RequestBuilder {
        // URL libraries resolve dot segments in a path, and proxies may merge slashes. In the query, such keys stay intact.
        let needs_query = key.split('/').any(|segment| matches!(segment, "." | "..")) || key.starts_with('/') || key.contains("//");
        if needs_query {
            self.request(method, resource).query(&[("key", key)])
        } else {
            self.request(method, &format!("{resource}/{}", utf8_percent_encode(key, KEY_ENCODE_SET)))
        }
    }

    /// Builds a request for a resource of the tenant.
    pub(super) fn request(&self, method: Method, resource: &str) -> RequestBuilder {
        self.route.http().request(method, format!("{}/{resource}", self.endpoint))
    }

    /// Builds a request for an absolute path outside the tenant.
    pub(super) fn root_request(&self, method: Method, path: &str) -> RequestBuilder {
        self.route.http().request(method, self.root_url(path))
    }

    fn root_url(&self, path: &str) -> String {
        let server = self
            .endpoint
            .split_once(path::TENANTS)
            .map_or(&*self.endpoint, |(server, _)| server);
        format!("{server}{path}")
    }

    /// Returns the tenant's name in the endpoint, which may be `@me`.
    pub(super) fn tenant(&self) -> &str {
        self.endpoint.split_once(path::TENANTS).map_or("", |(_, tenant)| tenant)
    }
}

/// Returns the default HTTP settings, without TLS.
pub(super) fn default_http() -> reqwest::ClientBuilder {
    reqwest::Client::builder().connect_timeout(Duration::from_secs(2)).tcp_nodelay(true)
}

/// Builds a pool that follows no redirect, which could turn a write into a read, or send a password to another server.
pub(super) fn build_pool(http: reqwest::ClientBuilder, tls: rustls::ClientConfig) -> reqwest::Result<reqwest::Client> {
    http.redirect(Policy::none()).tls_backend_preconfigured(tls).build()
}

pub(super) fn header_str<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}
