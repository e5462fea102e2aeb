//! The way to a tenant: its address, its token, and how often a request is sent.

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

/// Everything but RFC 3986's unreserved characters and `/`, which the server takes as part of the key.
const KEY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// Between an attempt and the next one; doubled each time, up to the longest.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(50);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// How long a server tries to answer, unless configured. It is told only of less.
const USUAL: Duration = Duration::from_secs(5);
/// For the way there and back, beside the time that the server is given.
const ON_THE_WAY: Duration = Duration::from_secs(1);

/// A client for one tenant. Cheap to clone; clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    endpoint: Arc<str>,
    token: Arc<Token>,
    /// How long a call may be repeated; none = it is sent once.
    within: Option<Duration>,
    /// By what the server knows its next change.
    key: Option<Arc<str>>,
}

/// What a request does if it reaches the server twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing.
    Read,
    /// It could be done twice, or undo what another client has written in between.
    Write,
    /// Nothing, because it has a key: the server remembers what it was answered.
    Once,
}

impl Client {
    /// A client for the tenant at `endpoint` (`…/api/v1/tenants/<name>`).
    ///
    /// # Errors
    /// [`Error::Endpoint`] when it is no such URL; [`Error::Tls`] and [`Error::Transport`] when the HTTP client cannot be made.
    pub fn new(endpoint: &str, token: &str) -> Result<Self, Error> {
        let http = reqwest::Client::builder()
            .connect_timeout(Duration::from_secs(2))
            .timeout(Duration::from_secs(65))
            .tcp_nodelay(true)
            // The data port speaks plain HTTP in this release. Without this line a system that has no certificates, such as an image made
            // from scratch, and a program that has not chosen a cryptography provider, could not even do that.
            .tls_backend_preconfigured(tls::without_trust()?)
            .build()?;
        Self::with_http(endpoint, token, http)
    }

    /// The same on an HTTP client of the caller's: for its own timeouts, proxies or name lookups.
    ///
    /// # Errors
    /// [`Error::Endpoint`] when `endpoint` is no URL of a tenant.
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
            within: None,
            key: None,
        })
    }

    /// Creates a client from the credentials Secret that is mounted at `directory`. It follows rotations of the token, see
    /// [`Client::with_token_file`].
    ///
    /// # Errors
    /// When the file `endpoint` or `token` cannot be read, or [`Client::new`] fails.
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

    /// Makes the client read its token from `file` after a 401. If the token has changed, the request is repeated once with it.
    #[must_use]
    pub fn with_token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.token = Arc::new(Token::new(&self.token.current(), Some(file.into())));
        self
    }

    /// The same client, which repeats a call for so long where that is safe. A call then takes at most a second more than this, whatever
    /// the limit of the HTTP client is.
    ///
    /// A read is repeated after a 429, a 503 and a broken connection. What is sent as POST or PATCH (create, update, patch, add, push, pop, batches
    /// and transactions) gets an `Idempotency-Key`: the server does it once, however often it comes, so it is repeated whatever became of it.
    /// A put and a deletion are repeated only if they certainly had no effect: the server has said so, or was never reached. Otherwise they
    /// could undo what another client has written since. `Retry-After` is obeyed.
    #[must_use]
    pub fn repeating(mut self, within: Duration) -> Self {
        self.within = Some(within);
        self
    }

    /// The same client with an `Idempotency-Key` for the next change that it makes: 1 to 255 visible characters, such as the number of a job.
    ///
    /// Whoever makes the same change with the same key again, in another process too, gets the first answer, and nothing is done twice. The server
    /// remembers it for ten minutes unless it is configured otherwise. Another change with the key is refused (`idempotency-mismatch`). Reads,
    /// puts and deletions take no key.
    #[must_use]
    pub fn once(&self, key: &str) -> Self {
        Client {
            key: Some(key.into()),
            ..self.clone()
        }
    }

    /// How long a call may be repeated.
    pub(super) fn patience(&self) -> Duration {
        self.within.unwrap_or_default()
    }

    /// A request about one key below `resource`.
    pub(super) fn keyed(&self, method: Method, resource: &str, key: &str) -> RequestBuilder {
        // A URL library resolves dot segments before it sends them; in the query they stay what they are. A proxy may also merge slashes.
        let mangled = key.split('/').any(|segment| matches!(segment, "." | "..")) || key.starts_with('/') || key.contains("//");
        if mangled {
            self.tenants(method, resource).query(&[("key", key)])
        } else {
            self.tenants(method, &format!("{resource}/{}", utf8_percent_encode(key, KEY)))
        }
    }

    /// A request about the tenant.
    pub(super) fn tenants(&self, method: Method, resource: &str) -> RequestBuilder {
        self.http.request(method, format!("{}/{resource}", self.endpoint))
    }

    /// A request about what belongs to no tenant.
    pub(super) fn global(&self, method: Method, path: &str) -> RequestBuilder {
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

    /// Sends a request, and repeats it as long and as far as this client may.
    ///
    /// # Errors
    /// What the last attempt ended with.
    pub(super) async fn send(&self, effect: Effect, mut request: RequestBuilder) -> Result<Response, Error> {
        let key = self.key.as_deref().map(Cow::Borrowed);
        let key = key.or_else(|| self.within.map(|_| random_key().into()));
        if let Some(key) = key.filter(|_| effect == Effect::Once) {
            let escaped = key.replace('\\', r"\\").replace('"', r#"\""#);
            request = request.header(header::IDEMPOTENCY_KEY, format!("\"{escaped}\""));
        }
        let Some(within) = self.within else {
            return accepted(self.execute(request).await?).await;
        };
        let end = Instant::now() + within;
        let mut pause = FIRST_PAUSE;
        let mut tells_time = true;
        // Why it is not known whether the server has done it.
        let mut doubt = None;
        loop {
            let left = end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            // Every body of this client is in memory, so there is always a copy.
            let Some(mut attempt) = request.try_clone() else {
                return accepted(self.execute(request).await?).await;
            };
            if tells_time && left < USUAL {
                // So a write that cannot be done in time is answered with its outcome, and not cut off.
                attempt = attempt.header(header::TIMEOUT, format!("{}ms", left.as_millis()));
            }
            let mut wait = Duration::ZERO;
            let error = match self.execute(attempt.timeout(left + ON_THE_WAY)).await {
                Ok(response) => {
                    let seconds = stated(&response, "retry-after").and_then(|text| text.parse().ok());
                    wait = Duration::from_secs(seconds.unwrap_or(0));
                    match accepted(response).await {
                        Ok(response) => return Ok(response),
                        Err(error) => error,
                    }
                }
                Err(error) => error.into(),
            };
            if tells_time && is_about_time(&error) {
                // The cluster allows no call as much as is left: it will answer in time by itself.
                tells_time = false;
                continue;
            }
            let is_safe = match effect {
                Effect::Read => error.ends_a_read_for_now(),
                Effect::Write => error.is_retryable() && error.outcome() == Outcome::NotApplied,
                Effect::Once => error.is_retryable(),
            };
            pause = pause.max(wait);
            // Not `Instant::now() + pause`: a server may name any number.
            if !is_safe || pause >= end.saturating_duration_since(Instant::now()) {
                // That this attempt had no effect says nothing of an earlier one.
                return Err(doubt.filter(|_| !error.is_verdict()).unwrap_or(error));
            }
            if effect == Effect::Once && error.outcome() == Outcome::Unknown {
                doubt = Some(error);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

/// A key that no other change has.
fn random_key() -> String {
    let mut bytes = [0; 16];
    // It fails only where the system has no randomness, and then no connection could be encrypted either. An empty key would be refused.
    let known = SystemRandom::new().fill(&mut bytes);
    known.map(|()| URL_SAFE_NO_PAD.encode(bytes)).unwrap_or_default()
}

/// Whether the server has refused `KV-Timeout`.
fn is_about_time(error: &Error) -> bool {
    let Error::Refused(problem) = error else { return false };
    let pointer = problem.pointer.as_deref().unwrap_or_default();
    problem.code == Code::InvalidParameter && pointer.eq_ignore_ascii_case(header::TIMEOUT)
}

/// What a header of the answer says.
pub(super) fn stated<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// The answer, if it is a success.
pub(super) async fn accepted(response: Response) -> Result<Response, Error> {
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

    /// A server that gives each connection the next of these answers; its endpoint.
    async fn server(answers: Vec<&'static str>) -> String {
        server_telling(answers, tokio::sync::mpsc::unbounded_channel().0).await
    }

    /// The same, which tells the head of each request.
    async fn server_telling(answers: Vec<&'static str>, told: tokio::sync::mpsc::UnboundedSender<String>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            for answer in answers {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(connection.read_u8().await.unwrap());
                }
                let head = String::from_utf8(head).unwrap().to_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                connection.read_exact(&mut vec![0; length.unwrap_or(0)]).await.unwrap();
                let _ = told.send(head);
                connection.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        format!("http://{address}/api/v1/tenants/acme")
    }

    const FOUND: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\netag: \"7\"\r\ncontent-length: 3\r\n\r\none";

    #[tokio::test]
    async fn the_server_says_when_a_read_is_repeated() {
        let busy = "HTTP/1.1 503 Busy\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";
        let client = Client::new(&server(vec![busy, FOUND]).await, "t").unwrap();
        let begun = Instant::now();
        let item = client.repeating(Duration::from_secs(20)).get("a").await.unwrap();
        assert_eq!(item.unwrap().value, "one");
        assert!(begun.elapsed() >= Duration::from_secs(1), "{:?}", begun.elapsed());
    }

    #[tokio::test]
    async fn a_sum_of_unknown_outcome_is_sent_again_with_its_key() {
        let (told, mut heads) = tokio::sync::mpsc::unbounded_channel();
        let done = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 49\r\n\r\n{\"key\":\"a\",\"status\":201,\"revision\":7,\"value\":\"1\"}";
        let client = Client::new(&server_telling(vec!["", done, done], told).await, "t").unwrap();
        let client = client.repeating(Duration::from_secs(20));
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
    async fn an_attempt_without_effect_says_nothing_of_an_earlier_one() {
        let busy = "HTTP/1.1 429 Busy\r\nconnection: close\r\nretry-after: 60\r\ncontent-length: 0\r\n\r\n";
        let client = Client::new(&server(vec!["", busy]).await, "t").unwrap();
        let error = client.repeating(Duration::from_secs(20)).add("a", 1).await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error:?}");
    }

    #[tokio::test]
    async fn a_read_ends_when_the_server_names_a_time_after_the_deadline() {
        let busy = "HTTP/1.1 503 Busy\r\nconnection: close\r\nretry-after: 18446744073709551615\r\ncontent-length: 0\r\n\r\n";
        let client = Client::new(&server(vec![busy, FOUND]).await, "t").unwrap();
        let answer = client.repeating(Duration::from_secs(20)).get("a").await;
        assert!(matches!(answer, Err(Error::Unexpected { status: 503, .. })), "{answer:?}");
    }
}
