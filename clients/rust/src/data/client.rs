//! The client type: endpoint, token, and the retry loop that all requests share.

use std::{
    borrow::Cow,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::{Code, Problem, error::Outcome, header, path};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::Instant;

use super::{error::Error, token::Token};
use crate::tls;

/// Percent-encodes everything except RFC 3986's unreserved characters and `/`, which the server treats as part of the key.
const KEY_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// Delay before the first retry. Doubles with each attempt, up to `MAX_BACKOFF`.
pub(super) const MIN_BACKOFF: Duration = Duration::from_millis(50);
pub(super) const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The server's default request timeout. `KV-Timeout` is sent only if less time remains.
const DEFAULT_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Added to the server's timeout to allow for the round trip.
const NETWORK_MARGIN: Duration = Duration::from_secs(1);

/// A client for one tenant. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    endpoint: Arc<str>,
    token: Arc<Token>,
    /// Total time for retries. `None` disables them.
    retry_timeout: Option<Duration>,
    /// The caller's key, sent with every write that takes one.
    idempotency_key: Option<Arc<str>>,
}

/// The effect of a request that reaches the server twice, which decides whether it is safe to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// A duplicate has no effect.
    Read,
    /// A duplicate could be applied again, or undo another client's write in between.
    Write,
    /// A duplicate has no effect, because the server stores the response under the request's idempotency key.
    Idempotent,
}

impl Client {
    /// Creates a client for the tenant at `endpoint` (`…/api/v1/tenants/<name>`).
    ///
    /// # Errors
    /// [`Error::Endpoint`] if `endpoint` is not a tenant URL. [`Error::Tls`] or [`Error::Transport`] if the HTTP client cannot be built.
    pub fn new(endpoint: &str, token: &str) -> Result<Self, Error> {
        let http = reqwest::Client::builder()
            .connect_timeout(Duration::from_secs(2))
            .timeout(Duration::from_secs(65))
            .tcp_nodelay(true)
            // The data port uses plain HTTP. Without this line, building the client would still fail on a system without CA certificates,
            // such as a scratch image, and in a program that has not installed a cryptography provider.
            .tls_backend_preconfigured(tls::without_trust()?)
            .build()?;
        Self::with_http(endpoint, token, http)
    }

    /// Creates a client that uses the caller's HTTP client, for custom timeouts, proxies or name resolution.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if `endpoint` is not a tenant URL.
    pub fn with_http(endpoint: &str, token: &str, http: reqwest::Client) -> Result<Self, Error> {
        let endpoint = endpoint.trim_end_matches('/');
        let url = Url::parse(endpoint).map_err(|_| Error::Endpoint(endpoint.to_owned()))?;
        if !url.path().starts_with(path::TENANTS) || url.query().is_some() {
            return Err(Error::Endpoint(endpoint.to_owned()));
        }
        Ok(Client {
            http,
            endpoint: endpoint.into(),
            token: Arc::new(Token::new(token, None)),
            retry_timeout: None,
            idempotency_key: None,
        })
    }

    /// Creates a client from the credentials Secret that is mounted at `directory`. It follows rotations of the token, see
    /// [`Client::with_token_file`].
    ///
    /// # Errors
    /// Fails if the file `endpoint` or `token` cannot be read, or if [`Client::new`] fails.
    pub fn from_secret(directory: impl AsRef<Path>) -> io::Result<Self> {
        // Not canonicalized, because the kubelet replaces a symbolic link in the path.
        let directory = std::path::absolute(directory)?;
        let read = |name: &str| {
            let file = directory.join(name);
            let bytes =
                fs::read(&file).map_err(|error| io::Error::new(error.kind(), format!("cannot read {}: {error}", file.display())))?;
            kvfleet_units::encoding::decode(&bytes)
                .map_err(|problem| io::Error::new(io::ErrorKind::InvalidData, format!("{} {problem}", file.display())))
        };
        let client = Self::new(read("endpoint")?.trim(), &read("token")?).map_err(io::Error::other)?;
        Ok(client.with_token_file(directory.join("token")))
    }

    /// Makes the client reload its token from `file` after a 401. If the token has changed, the request is retried once with it.
    #[must_use]
    pub fn with_token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.token = Arc::new(Token::new(&self.token.current(), Some(file.into())));
        self
    }

    /// Retries each request for up to `retry_timeout` where that is safe, honoring `Retry-After`. A request then takes at most one second
    /// longer than `retry_timeout`, regardless of the HTTP client's timeout.
    ///
    /// - A read is retried after a 429, a 503 or a broken connection.
    /// - A POST or PATCH (create, update, patch, add, push, pop, batch, transaction) gets an `Idempotency-Key`. The server executes it only
    ///   once, so it is retried even if its outcome is unknown.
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
        let server = self
            .endpoint
            .split_once(path::TENANTS)
            .map_or(&*self.endpoint, |(server, _)| server);
        self.http.request(method, format!("{server}{path}"))
    }

    /// Sends a request with the token, and once more after a 401 if the token file has changed.
    pub(super) async fn execute(&self, request: RequestBuilder) -> reqwest::Result<Response> {
        let token = self.token.current();
        let copy = self.token.has_file().then(|| request.try_clone()).flatten();
        let response = request.bearer_auth(&token).send().await?;
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(copy) = copy
            && let Some(rotated) = self.token.reload(&token).await
        {
            return copy.bearer_auth(rotated).send().await;
        }
        Ok(response)
    }

    /// Sends a request, and retries it as far as `effect` and the retry timeout allow.
    pub(super) async fn send(&self, effect: Effect, mut request: RequestBuilder) -> Result<Response, Error> {
        let key = self.idempotency_key.as_deref().map(Cow::Borrowed);
        let key = key.or_else(|| self.retry_timeout.map(|_| random_key().into()));
        if let Some(key) = key.filter(|_| effect == Effect::Idempotent) {
            let escaped = key.replace('\\', r"\\").replace('"', r#"\""#);
            request = request.header(header::IDEMPOTENCY_KEY, format!("\"{escaped}\""));
        }
        let Some(retry_timeout) = self.retry_timeout else {
            return check_status(self.execute(request).await?).await;
        };
        let deadline = Instant::now() + retry_timeout;
        let mut backoff = MIN_BACKOFF;
        let mut send_timeout = true;
        // The error of an earlier attempt whose outcome is unknown.
        let mut uncertain = None;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            // All request bodies are in memory, so cloning always succeeds.
            let Some(mut attempt) = request.try_clone() else {
                return check_status(self.execute(request).await?).await;
            };
            if send_timeout && remaining < DEFAULT_SERVER_TIMEOUT {
                // Lets the server respond with the outcome of a slow write before the client times out.
                attempt = attempt.header(header::TIMEOUT, format!("{}ms", remaining.as_millis()));
            }
            let mut retry_after = Duration::ZERO;
            let error = match self.execute(attempt.timeout(remaining + NETWORK_MARGIN)).await {
                Ok(response) => {
                    let seconds = header_str(&response, "retry-after").and_then(|text| text.parse().ok());
                    retry_after = Duration::from_secs(seconds.unwrap_or(0));
                    match check_status(response).await {
                        Ok(response) => return Ok(response),
                        Err(error) => error,
                    }
                }
                Err(error) => error.into(),
            };
            if send_timeout && is_timeout_rejected(&error) {
                // The cluster's maximum timeout is below the remaining time, so the server will respond in time anyway.
                send_timeout = false;
                continue;
            }
            let is_safe = match effect {
                Effect::Read => error.is_transient(),
                Effect::Write => error.is_retryable() && error.outcome() == Outcome::NotApplied,
                Effect::Idempotent => error.is_retryable(),
            };
            backoff = backoff.max(retry_after);
            // Not `Instant::now() + backoff`, which a huge `Retry-After` would overflow.
            if !is_safe || backoff >= deadline.saturating_duration_since(Instant::now()) {
                // An earlier attempt may have taken effect even if this one did not.
                return Err(uncertain.filter(|_| !error.is_definitive()).unwrap_or(error));
            }
            if effect == Effect::Idempotent && error.outcome() == Outcome::Unknown {
                uncertain = Some(error);
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }
}

/// Generates a unique idempotency key.
fn random_key() -> String {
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

/// Returns a successful response unchanged, and converts any other into an error.
pub(super) async fn check_status(response: Response) -> Result<Response, Error> {
    if response.status().is_success() {
        return Ok(response);
    }
    let status = response.status().as_u16();
    let body = response.bytes().await?;
    Err(match serde_json::from_slice::<Problem>(&body) {
        Ok(problem) => Error::Refused(Box::new(problem)),
        Err(_) if status == 413 => Error::Unexpected {
            status,
            body: "a proxy refused the size of the body; raise its limit (nginx: client_max_body_size), or send less at once".to_owned(),
        },
        Err(_) => Error::Unexpected {
            status,
            body: String::from_utf8_lossy(&body).chars().take(200).collect(),
        },
    })
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    /// Starts a server that sends one of `responses` per connection, and returns its endpoint.
    async fn mock_server(responses: Vec<&'static str>) -> String {
        recording_server(responses, tokio::sync::mpsc::unbounded_channel().0).await
    }

    /// Like `mock_server`, but also sends the head of each request to `sender`.
    async fn recording_server(responses: Vec<&'static str>, sender: tokio::sync::mpsc::UnboundedSender<String>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            for response in responses {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(connection.read_u8().await.unwrap());
                }
                let head = String::from_utf8(head).unwrap().to_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                connection.read_exact(&mut vec![0; length.unwrap_or(0)]).await.unwrap();
                let _ = sender.send(head);
                connection.write_all(response.as_bytes()).await.unwrap();
            }
        });
        format!("http://{address}/api/v1/tenants/acme")
    }

    const FOUND: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\netag: \"7\"\r\ncontent-length: 3\r\n\r\none";

    #[tokio::test]
    async fn read_retry_honors_retry_after() {
        let busy = "HTTP/1.1 503 Busy\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";
        let client = Client::new(&mock_server(vec![busy, FOUND]).await, "t").unwrap();
        let start = Instant::now();
        let item = client.with_retries(Duration::from_secs(20)).get("a").await.unwrap();
        assert_eq!(item.unwrap().value, "one");
        assert!(start.elapsed() >= Duration::from_secs(1), "{:?}", start.elapsed());
    }

    #[tokio::test]
    async fn add_with_unknown_outcome_is_retried_with_same_idempotency_key() {
        let (sender, mut heads) = tokio::sync::mpsc::unbounded_channel();
        let created = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 49\r\n\r\n{\"key\":\"a\",\"status\":201,\"revision\":7,\"value\":\"1\"}";
        let client = Client::new(&recording_server(vec!["", created, created], sender).await, "t").unwrap();
        let client = client.with_retries(Duration::from_secs(20));
        assert_eq!(client.add("a", 1).await.unwrap().revision, 7);
        client.add("a", 1).await.unwrap();
        let mut key = async || {
            let head = heads.recv().await.unwrap();
            let line = head.lines().find(|line| line.starts_with("idempotency-key: ")).unwrap();
            line.to_owned()
        };
        let (first, again, next) = (key().await, key().await, key().await);
        assert!(first == again && first != next, "{first} {again} {next}");
    }

    #[tokio::test]
    async fn rejected_retry_keeps_earlier_outcome_unknown() {
        let busy = "HTTP/1.1 429 Busy\r\nconnection: close\r\nretry-after: 60\r\ncontent-length: 0\r\n\r\n";
        let client = Client::new(&mock_server(vec!["", busy]).await, "t").unwrap();
        let error = client.with_retries(Duration::from_secs(20)).add("a", 1).await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error:?}");
    }

    #[tokio::test]
    async fn read_fails_if_retry_after_exceeds_deadline() {
        let busy = "HTTP/1.1 503 Busy\r\nconnection: close\r\nretry-after: 18446744073709551615\r\ncontent-length: 0\r\n\r\n";
        let client = Client::new(&mock_server(vec![busy, FOUND]).await, "t").unwrap();
        let response = client.with_retries(Duration::from_secs(20)).get("a").await;
        assert!(matches!(response, Err(Error::Unexpected { status: 503, .. })), "{response:?}");
    }
}
