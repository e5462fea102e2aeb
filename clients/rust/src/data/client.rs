//! The client type: endpoint, token, and the retry loop that all requests share.

use std::{borrow::Cow, path::PathBuf, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::{Code, account::SessionTokens, error::Outcome, header, path};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    bearer::authorize,
    error::{Error, check_status},
    origin::SecretOrigin,
    retry::{Decision, Effect, Failure, Retry, retry_after},
    session::Session,
    token::{TokenFile, TokenSource},
    trust::Trust,
};

/// Percent-encodes everything except RFC 3986's unreserved characters and `/`, which the server treats as part of the key.
const KEY_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// The server's default request timeout. `KV-Timeout` is sent only if less time remains.
const DEFAULT_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Added to the server's timeout to allow for the round trip.
const NETWORK_MARGIN: Duration = Duration::from_secs(1);

/// A client for one tenant. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    endpoint: Arc<str>,
    /// Set if the client follows a Secret.
    pub(super) origin: Option<Arc<SecretOrigin>>,
    pub(super) token: Arc<TokenSource>,
    /// Total time for retries. `None` disables them.
    retry_timeout: Option<Duration>,
    /// The caller's key, sent with every write that takes one.
    idempotency_key: Option<Arc<str>>,
}

impl Client {
    /// Creates a client for the tenant at `endpoint` (`…/api/v1/tenants/<name>`). An `https` endpoint is verified against the system's
    /// roots; use [`Client::builder`] for another CA.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if `endpoint` is not a tenant URL. [`Error::Tls`] or [`Error::Transport`] if the HTTP client cannot be built.
    pub fn new(endpoint: &str, token: &str) -> Result<Self, Error> {
        let http = default_http().tls_backend_preconfigured(Trust::new(None).into_config()?).build()?;
        Self::with_http(endpoint, token, http)
    }

    /// Creates a client that uses the caller's HTTP client, for custom timeouts, proxies or name resolution.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if `endpoint` is not a tenant URL.
    pub fn with_http(endpoint: &str, token: &str, http: reqwest::Client) -> Result<Self, Error> {
        let endpoint = endpoint.trim_end_matches('/');
        // The arguments may be swapped, and the error must not reveal a token.
        let shown = if endpoint.starts_with("eyJ") { "<a token>" } else { endpoint };
        let url = Url::parse(endpoint).map_err(|_| Error::Endpoint(shown.to_owned()))?;
        if !url.path().starts_with(path::TENANTS) || url.query().is_some() {
            return Err(Error::Endpoint(endpoint.to_owned()));
        }
        Ok(Client {
            http,
            endpoint: endpoint.into(),
            origin: None,
            token: Arc::new(TokenSource::fixed(token)),
            retry_timeout: None,
            idempotency_key: None,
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
        let session = Session::new(self.http.clone(), self.root_url(path::REFRESH), self.origin.clone(), tokens);
        self.with_source(TokenSource::Session(session))
    }

    /// Retries each request for up to `retry_timeout` where that is safe, honoring `Retry-After`. A request then takes at most one second
    /// longer than `retry_timeout`, regardless of the HTTP client's timeout.
    ///
    /// - A read is retried after a temporary error, such as a 429, a 503 or a broken connection.
    /// - A POST or PATCH (create, update, patch, add, push, pop, batch, transaction) gets an `Idempotency-Key`. The server executes it only
    ///   once, so it is retried even if its outcome is unknown. If a retry is then refused, the outcome stays unknown, unless the refusal
    ///   depends on the stored records: a failed condition or an exhausted quota, for example.
    /// - A put or a delete is retried only if it certainly had no effect: the server reported that, or was never reached. Otherwise a retry
    ///   could undo another client's write.
    #[must_use]
    pub fn with_retries(mut self, retry_timeout: Duration) -> Self {
        self.retry_timeout = Some(retry_timeout);
        self
    }

    /// Returns a client that sends `key` as the `Idempotency-Key` of its writes. Use it for a single write. The key has 1 to 255 visible
    /// characters, such as a job id.
    ///
    /// Repeating the same write with the same key, even from another process, returns the first response and has no further effect. By
    /// default the server remembers a key for ten minutes. A different write with the same key fails with `idempotency-mismatch`. Reads,
    /// puts and deletes do not use the key.
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Client {
            idempotency_key: Some(key.into()),
            ..self.clone()
        }
    }

    /// Returns a client that neither retries nor sends the caller's idempotency key, for code with its own retry loop.
    pub(super) fn without_retries(&self) -> Self {
        Client {
            retry_timeout: None,
            idempotency_key: None,
            ..self.clone()
        }
    }

    /// Whether a long-lived reader continues after `error`. `token` is the token from before the request.
    pub(super) fn can_resume(&self, error: &Error, token: &str) -> bool {
        // A renewed token may expire during its long poll too. Give up only if there was no renewal.
        error.is_transient() || (error.is_token_rejected() && *self.token.current() != *token)
    }

    /// Returns the total time for retries, or zero if they are disabled.
    pub(super) fn retry_timeout(&self) -> Duration {
        self.retry_timeout.unwrap_or_default()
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
        self.http.request(method, format!("{}/{resource}", self.endpoint))
    }

    /// Builds a request for an absolute path outside the tenant.
    pub(super) fn root_request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.root_url(path))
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

    /// Sends a request with the token, and once more after a 401 if the token can be renewed. The request's timeout covers all of it.
    pub(super) async fn execute(&self, request: RequestBuilder) -> Result<Response, Error> {
        let mut request = request.build()?;
        if let Some(origin) = &self.origin {
            Box::pin(origin.apply(&mut request)).await;
        }
        let deadline = request.timeout().map(|timeout| Instant::now() + *timeout);
        let send = |request, token: &str| {
            let mut request = RequestBuilder::from_parts(self.http.clone(), request);
            if let Some(deadline) = deadline {
                request = request.timeout(deadline.saturating_duration_since(Instant::now()));
            }
            if token.is_empty() { request } else { authorize(request, token) }.send()
        };
        let token = before(deadline, self.token.for_request()).await?;
        let is_renewable = !matches!(*self.token, TokenSource::Fixed(_));
        let copy = is_renewable.then(|| request.try_clone()).flatten();
        let response = send(request, &token).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let Some(copy) = copy else { return Ok(response) };
        match check_status(response).await {
            Err(error) if error.is_token_rejected() => match before(deadline, self.token.renew(&token)).await? {
                Some(renewed) => Ok(send(copy, &renewed).await?),
                None => Err(error),
            },
            result => result,
        }
    }

    /// Sends a request whose path names no tenant. ServiceAccount and OIDC tokens name none either, so they need the parameter `tenant`.
    pub(super) async fn send_naming_tenant(&self, effect: Effect, request: RequestBuilder) -> Result<Response, Error> {
        // The parameter is sent only on demand, so that `whoami` also describes a token of another tenant than the endpoint's.
        let copy = if self.tenant() == "@me" { None } else { request.try_clone() };
        match (self.send(effect, request).await, copy) {
            (Err(Error::Refused(problem)), Some(copy))
                if problem.code == Code::TenantForbidden
                    || (problem.code == Code::TokenInvalid && problem.pointer.as_deref() == Some("tenant")) =>
            {
                self.send(effect, copy.query(&[("tenant", self.tenant())])).await
            }
            (result, _) => result,
        }
    }

    /// Sends a request, and retries it as far as `effect` and the retry timeout allow.
    pub(super) async fn send(&self, effect: Effect, mut request: RequestBuilder) -> Result<Response, Error> {
        let key = self.idempotency_key.as_deref().map(Cow::Borrowed);
        let key = key.or_else(|| self.retry_timeout.map(|_| random_key().into()));
        if effect == Effect::Idempotent
            && let Some(key) = key
        {
            let escaped = key.replace('\\', r"\\").replace('"', r#"\""#);
            request = request.header(header::IDEMPOTENCY_KEY, format!("\"{escaped}\"").into_bytes());
        }
        let Some(retry_timeout) = self.retry_timeout else {
            return check_status(self.execute(request).await?).await;
        };
        let start = Instant::now();
        let time_left = || retry_timeout.saturating_sub(start.elapsed());
        let mut retry = Retry::new(effect);
        let mut send_timeout = true;
        // The error of the last attempt whose outcome is unknown.
        let mut uncertain = None;
        loop {
            let remaining = time_left().max(Duration::from_millis(1));
            // All request bodies are in memory, so cloning always succeeds.
            let Some(mut attempt) = request.try_clone() else {
                return check_status(self.execute(request).await?).await;
            };
            if send_timeout && remaining < DEFAULT_SERVER_TIMEOUT {
                // Lets the server respond with the outcome of a slow write before the client times out.
                attempt = attempt.header(header::TIMEOUT, format!("{}ms", remaining.as_millis()));
            }
            let response = self.execute(attempt.timeout(remaining + NETWORK_MARGIN)).await;
            let retry_after = response.as_ref().map(retry_after).unwrap_or_default();
            let error = match async { check_status(response?).await }.await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if send_timeout && is_timeout_rejected(&error) {
                // The cluster's maximum timeout is below the remaining time, so the server will respond in time anyway.
                send_timeout = false;
                continue;
            }
            let failure = Failure::new(&error, retry_after);
            match retry.after(failure, time_left()) {
                Decision::Wait(delay) => sleep(delay).await,
                Decision::Unknown if failure.outcome != Outcome::Unknown => return Err(uncertain.unwrap_or(error)),
                Decision::Unknown | Decision::Fail => return Err(error),
            }
            if failure.outcome == Outcome::Unknown {
                uncertain = Some(error);
            }
        }
    }
}

/// Returns the default HTTP settings, without TLS.
pub(super) fn default_http() -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .connect_timeout(Duration::from_secs(2))
        .timeout(Duration::from_secs(65))
        .tcp_nodelay(true)
}

/// Bounds the wait for a token.
async fn before<T>(deadline: Option<Instant>, token: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    match deadline {
        Some(deadline) => timeout_at(deadline, token).await.unwrap_or(Err(Error::BrokenOff)),
        None => token.await,
    }
}

/// Generates a unique idempotency key.
pub(super) fn random_key() -> String {
    let mut bytes = [0; 16];
    // Fails only if the system has no random source, which would also break TLS. The server would reject the empty key.
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| URL_SAFE_NO_PAD.encode(bytes)).unwrap_or_default()
}

/// Whether the server rejected the `KV-Timeout` header.
fn is_timeout_rejected(error: &Error) -> bool {
    let Error::Refused(problem) = error else { return false };
    let pointer = problem.pointer.as_deref().unwrap_or_default();
    problem.code == Code::InvalidParameter && pointer.eq_ignore_ascii_case(header::TIMEOUT)
}

pub(super) fn header_str<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}
