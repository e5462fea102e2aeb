//! A connection to one tenant: its location, its credential and, through Kubernetes, its tunnel.

use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kvfleet_api::{
    access::bounds::REFRESH_RETRY,
    account::{self, SessionTokens},
    path,
};
use kvfleet_client::data::{Client, raw::Effect};
use kvfleet_crds::Tenant;
use reqwest::{Method, RequestBuilder, Url};
use tokio::sync::{Mutex, OnceCell};

use super::{
    kubernetes::Kubernetes,
    location::{Location, Traffic, Trust, not_provisioned, parse_endpoint, secret_text},
    options::{ConnectOptions, GivenToken, NO_TIMEOUT, Need, retry_timeout},
    retry::{Attempts, fetch, send},
    route::{self, Route},
    session::SessionFiles,
    tunnel::Tunnel,
};
use crate::{
    error::{Error, ErrorKind, Result},
    output,
};

/// The age at which a Secret is read again, so that a long command follows rotations.
const SECRET_MAX_AGE: Duration = Duration::from_secs(30);
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The source of the token. A given token is preferred to a session, and a session to the Tenant's Secret.
enum Credential {
    Given(GivenToken, String),
    Session(SessionFiles),
    Secret(Box<SecretToken>),
    /// The error is reported when a token is needed, because `login` needs none.
    Missing(Error),
}

struct SecretToken {
    kubernetes: Kubernetes,
    namespace: String,
    name: String,
    cached: Mutex<(Instant, String)>,
}

/// Cheap to clone. A [`Client`] works only while its connection, or a clone of it, exists.
#[derive(Clone)]
pub struct TenantConnection(Arc<Connection>);

struct Connection {
    location: Location,
    /// The URL to request. It differs from the location's by a tunnel's port.
    url: Url,
    http: reqwest::Client,
    stream_http: OnceCell<reqwest::Client>,
    credential: Credential,
    session: Option<SessionFiles>,
    overrides_session: bool,
    timeout: Duration,
    tunnel: Option<Tunnel>,
}

/// A port-forward to one member. Its requests use the credential of the [`TenantConnection`] that has opened it.
pub(super) struct MemberConnection {
    url: Url,
    http: reqwest::Client,
    _tunnel: Tunnel,
}

impl TenantConnection {
    /// Connects to `--endpoint` without Kubernetes. `obstacle` is why the Tenant's Secret cannot be read, if that was tried.
    pub fn without_kubernetes(options: &ConnectOptions, obstacle: Option<Error>) -> Result<Self> {
        options.check_direct()?;
        let location = Location {
            url: parse_endpoint(&options.endpoint().unwrap_or_default(), options.tenant.as_deref())?,
            trust: options.given_ca()?.map_or(Trust::System, Trust::Only),
        };
        let session = SessionFiles::of(location.url.as_str());
        let missing = "--endpoint needs a token: pass --token-file, set KVFLEET_TOKEN, or run `kubectl kv login`";
        let missing = obstacle.map_or_else(
            || missing.to_owned(),
            |error| format!("{missing}. The Tenant's Secret was not read: {error}"),
        );
        let credential = own_credential(options, session.as_ref())?.unwrap_or_else(|| Credential::Missing(Error::usage(missing)));
        TenantConnection::new(location, None, credential, session, options)
    }

    /// Connects to a Tenant at `--endpoint`, or else on the first [`Route`] that is open to the user.
    pub async fn of_tenant(kubernetes: &Kubernetes, tenant: &Tenant, options: &ConnectOptions) -> Result<Self> {
        let namespace = tenant.namespace().unwrap_or_default();
        let secret = match secret_name(tenant, options.grant.as_deref()) {
            Ok(name) => kubernetes.get::<Secret>(&namespace, &name).await,
            Err(error) => Err(error),
        };
        let mut location = Location::of_tenant(kubernetes, tenant, secret.as_ref().ok()).await?;
        let given_ca = options.given_ca()?;
        let endpoint = options.endpoint();
        let session = if let Some(endpoint) = &endpoint {
            location.url = parse_endpoint(endpoint, location.tenant())?;
            SessionFiles::of(location.url.as_str())
        } else {
            SessionFiles::of(&format!("{} {}", kubernetes.server, tenant.uid().unwrap_or_default()))
        };
        let own = if options.grant.is_some() {
            None
        } else {
            own_credential(options, session.as_ref())?
        };
        let credential = own.unwrap_or_else(
            || match secret.clone().and_then(|secret| Ok((secret.name_any(), token_of(&secret)?))) {
                Ok((name, token)) => Credential::Secret(Box::new(SecretToken {
                    kubernetes: kubernetes.clone(),
                    namespace,
                    name,
                    cached: Mutex::new((Instant::now(), token)),
                })),
                Err(error) => Credential::Missing(error),
            },
        );

        let mut tunnel = None;
        if endpoint.is_none() {
            // Whoever may edit the Secret chooses its address, so only the token of that same Secret goes there.
            let sends_only_its_token = matches!(credential, Credential::Secret(_)) && options.need != Need::Login;
            let secret = secret.as_ref().ok().filter(|_| sends_only_its_token);
            let route = Box::pin(route::choose(kubernetes, tenant, secret, options.need)).await;
            match route.map_err(|error| with_denied_secret(error, &credential))? {
                Route::Forwarded(opened) => tunnel = Some(opened),
                Route::Published(published) => location = published,
            }
        }
        location.trust = given_ca.map_or(location.trust, Trust::Only);
        TenantConnection::new(location, tunnel, credential, session, options)
    }

    fn new(
        location: Location,
        tunnel: Option<Tunnel>,
        credential: Credential,
        session: Option<SessionFiles>,
        options: &ConnectOptions,
    ) -> Result<Self> {
        let (http, url) = location.client(tunnel.as_ref(), Traffic::Requests(options.request_timeout))?;
        let connection = Arc::new(Connection {
            location,
            url,
            http,
            stream_http: OnceCell::new(),
            credential,
            session,
            overrides_session: options.grant.is_some() || options.given_token().is_some(),
            timeout: options.request_timeout,
            tunnel,
        });
        if matches!(connection.credential, Credential::Session(_)) {
            tokio::spawn(refresh_session(Arc::downgrade(&connection)));
        }
        Ok(TenantConnection(connection))
    }

    /// Returns the tenant's name, unless the endpoint leaves it to the token.
    pub fn name(&self) -> Option<&str> {
        self.0.location.tenant()
    }

    /// Names the target for a message, such as `tenant acme at prod.shop.svc:8080`.
    pub fn label(&self) -> String {
        let tenant = self
            .name()
            .map_or_else(|| "the token's tenant".to_owned(), |name| format!("tenant {name}"));
        format!("{tenant} at {}", self.0.location.url.authority())
    }

    /// Returns the host and the port of the endpoint.
    pub fn authority(&self) -> &str {
        self.0.location.url.authority()
    }

    /// Whether requests are encrypted, or stay on this machine.
    pub fn is_confidential(&self) -> bool {
        self.0.tunnel.is_some() || self.0.location.url.scheme() == "https" || self.0.location.is_loopback()
    }

    /// Whether requests use the session of `login`.
    pub fn uses_session(&self) -> bool {
        matches!(self.0.credential, Credential::Session(_))
    }

    /// Whether a token or a grant was given, which takes precedence over a session.
    pub fn overrides_session(&self) -> bool {
        self.0.overrides_session
    }

    /// Names the origin of the token, such as `Secret acme-credentials`.
    pub fn credential_source(&self) -> String {
        match &self.0.credential {
            Credential::Given(GivenToken::File(_), _) => "the token file".to_owned(),
            Credential::Given(GivenToken::Value(_), _) => "KVFLEET_TOKEN".to_owned(),
            Credential::Session(_) => "the session of `login`".to_owned(),
            Credential::Secret(secret) => format!("Secret {}", secret.name),
            Credential::Missing(_) => "no token".to_owned(),
        }
    }

    /// Adds the origin of a rejected token to an error, or the remedy for a session that has ended.
    pub fn explain(&self, error: Error) -> Error {
        if !error.is_unauthenticated() {
            error
        } else if self.uses_session() {
            error.context("the session has ended; run `kubectl kv login` or `kubectl kv logout`")
        } else {
            error.context(format_args!("{} was rejected", self.credential_source()))
        }
    }

    /// Returns `--request-timeout`.
    pub fn request_timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Returns how long failed attempts are repeated: `--request-timeout`, or its default if that has no limit.
    pub fn timeout(&self) -> Duration {
        retry_timeout(self.0.timeout)
    }

    /// Returns a client with a current token, which retries for `--request-timeout`. Call it again after a 401.
    pub async fn client(&self) -> Result<Client> {
        let client = Client::with_http(self.0.url.as_str(), &self.0.token().await?, self.0.http.clone())?;
        // The members may have the previous release, and `--request-timeout` alone limits an attempt.
        let client = client.without_sequences().with_attempt_timeout(Duration::MAX);
        // The client limits its attempts and its retries together, and retries must end.
        let client = if self.0.timeout == NO_TIMEOUT {
            client.without_retries()
        } else {
            client.with_retries(self.0.timeout)
        };
        Ok(match &self.0.credential {
            Credential::Given(GivenToken::File(file), _) if file.is_file() => client.with_token_file(file),
            Credential::Session(session) => client.with_token_file(session.token_file()),
            _ => client,
        })
    }

    /// Builds a request with the token for a resource of the tenant, such as `usage`. Pass it to [`send`].
    pub async fn request(&self, method: Method, resource: &str) -> Result<RequestBuilder> {
        let request = self.0.http.request(method, format!("{}/{resource}", self.0.url));
        Ok(request.bearer_auth(self.0.token().await?).timeout(self.0.timeout))
    }

    /// Builds a GET for a read that can resume. Await its response with [`TenantConnection::while_member_serves`].
    pub async fn stream_request(&self, resource: &str) -> Result<RequestBuilder> {
        let build = || async { self.0.location.client(None, Traffic::Streams).map(|(http, _)| http) };
        let http = match self.0.tunnel {
            Some(_) => &self.0.http,
            None => self.0.stream_http.get_or_try_init(build).await?,
        };
        Ok(http.get(format!("{}/{resource}", self.0.url)).bearer_auth(self.0.token().await?))
    }

    /// Awaits one step of a stream, and cancels it if the pod behind the port-forward is deleted.
    pub async fn while_member_serves<T>(&self, step: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(tunnel) = &self.0.tunnel else { return step.await };
        tokio::select! {
            biased;
            result = step => result,
            pod = tunnel.deleted_pod() => Err(Error::unavailable(format!("pod {pod} was deleted"))),
        }
    }

    /// Moves a port-forward to another member if `error` may be this member's fault. That breaks all requests in flight.
    pub fn leave_member_after(&self, error: &Error) {
        let is_throttled = error.problem.as_ref().is_some_and(|problem| problem.status == 429);
        if error.kind == ErrorKind::Unavailable
            && !is_throttled
            && let Some(tunnel) = &self.0.tunnel
        {
            tunnel.leave_pod();
        }
    }

    /// Lists the pods of the tenant's shard. Returns `None` unless the connection is forwarded to the members.
    pub(super) async fn shard_pods(&self) -> Result<Option<Vec<String>>> {
        match &self.0.tunnel {
            Some(tunnel) => tunnel.shard_pods().await,
            None => Ok(None),
        }
    }

    /// Connects to one of [`TenantConnection::shard_pods`].
    pub(super) async fn open_member(&self, pod: &str) -> Result<MemberConnection> {
        let own = self
            .0
            .tunnel
            .as_ref()
            .ok_or_else(|| Error::usage("--endpoint cannot reach a single pod"))?;
        let tunnel = own.open_to(pod).await?;
        let (http, url) = self.0.location.client(Some(&tunnel), Traffic::Requests(self.0.timeout))?;
        Ok(MemberConnection {
            url,
            http,
            _tunnel: tunnel,
        })
    }

    /// Returns the body of one GET, without retries.
    pub(super) async fn read_from(&self, member: &MemberConnection, resource: &str) -> Result<Bytes> {
        let request = member.http.get(format!("{}/{resource}", member.url));
        fetch(request.bearer_auth(self.0.token().await?)).await
    }

    /// Builds a request without a token for an absolute path, such as [`path::LOGIN`].
    pub fn anonymous_request(&self, method: Method, path: &str) -> RequestBuilder {
        self.0.anonymous_request(method, path)
    }

    /// Stores a session, which later connections to this tenant use, and ends the one that it replaces.
    pub async fn save_session(&self, tokens: SessionTokens) -> Result<()> {
        let homeless = || Error::usage("cannot store the session: set HOME or XDG_STATE_HOME");
        if let Some(replaced) = self.0.session.as_ref().ok_or_else(homeless)?.replace(tokens).await? {
            // If this fails, the session expires without anyone holding its tokens.
            let _ = self.0.log_out(&replaced).await;
        }
        Ok(())
    }

    /// Deletes the stored session, and ends it on the server. Returns whether there was one.
    pub async fn end_session(&self) -> Result<bool> {
        let Some(session) = self.0.session.as_ref().filter(|session| session.exists()) else {
            return Ok(false);
        };
        if let Some(token) = session.remove().await? {
            let ended = self.0.log_out(&token).await;
            ended.map_err(|error| error.context("the session's files are deleted, but the server may not have ended it"))?;
        }
        Ok(true)
    }
}

impl Connection {
    fn anonymous_request(&self, method: Method, path: &str) -> RequestBuilder {
        let mut url = self.url.clone();
        url.set_path(path);
        self.http.request(method, url).timeout(self.timeout)
    }

    /// Succeeds if the session has already ended.
    async fn log_out(&self, refresh_token: &account::Secret) -> Result<()> {
        let request = self.anonymous_request(Method::POST, path::LOGOUT);
        match send(request.bearer_auth(refresh_token.expose())).await.map_err(Error::of_write) {
            Err(error) if !error.is_unauthenticated() => Err(error),
            _ => Ok(()),
        }
    }

    async fn token(&self) -> Result<String> {
        match &self.credential {
            // A projected token is rotated in its file. A pipe can be read only once.
            Credential::Given(given @ GivenToken::File(file), first) if file.is_file() => {
                Ok(given.read().unwrap_or_else(|_| first.clone()))
            }
            Credential::Given(_, token) => Ok(token.clone()),
            Credential::Secret(secret) => secret.token().await,
            Credential::Missing(error) => Err(error.clone()),
            Credential::Session(session) => {
                let session = session.clone();
                let request = self.anonymous_request(Method::POST, path::REFRESH);
                let timeout = retry_timeout(self.timeout);
                let exchange = move |token: account::Secret| refresh(request.bearer_auth(token.expose()), timeout);
                // In a task, because a refresh that is cancelled halfway would lose the session.
                let token = tokio::spawn(async move { session.access_token(exchange).await });
                Ok(token.await.map_err(Error::other)??.expose().to_owned())
            }
        }
    }
}

impl SecretToken {
    async fn token(&self) -> Result<String> {
        let mut cached = self.cached.lock().await;
        if cached.0.elapsed() > SECRET_MAX_AGE {
            match self.kubernetes.get(&self.namespace, &self.name).await {
                Ok(secret) => cached.1 = token_of(&secret)?,
                // Members serve while the API server is down.
                Err(error) if error.kind == ErrorKind::Unavailable => {}
                Err(error) => return Err(error),
            }
            cached.0 = Instant::now();
        }
        Ok(cached.1.clone())
    }
}

/// Exchanges a refresh token. If the response is lost, the server accepts the same token again for a short time.
async fn refresh(request: RequestBuilder, timeout: Duration) -> Result<SessionTokens> {
    let exchange = || {
        let request = request.try_clone().ok_or_else(|| Error::other("cannot build the request"));
        async move { Ok(send(request?).await?.json().await?) }
    };
    // The extra second lets a retry follow an attempt that has timed out.
    let timeout = (timeout + Duration::from_secs(1)).min(Duration::from_secs(REFRESH_RETRY));
    Attempts::new(Effect::Read, timeout).run(exchange).await
}

/// Keeps the token file current while the connection exists. A request reports any error.
async fn refresh_session(connection: Weak<Connection>) {
    loop {
        tokio::time::sleep(SESSION_CHECK_INTERVAL).await;
        let Some(connection) = connection.upgrade() else { return };
        if connection.token().await.is_err_and(|error| error.kind != ErrorKind::Unavailable) {
            return;
        }
    }
}

fn own_credential(options: &ConnectOptions, session: Option<&SessionFiles>) -> Result<Option<Credential>> {
    if let Some(given) = options.given_token() {
        let token = given.read()?;
        return Ok(Some(Credential::Given(given, token)));
    }
    Ok(session.filter(|session| session.exists()).cloned().map(Credential::Session))
}

fn secret_name(tenant: &Tenant, grant: Option<&str>) -> Result<String> {
    let status = tenant.status.as_ref().ok_or_else(|| not_provisioned(tenant))?;
    let Some(grant) = grant else {
        return status.credentials_secret.clone().ok_or_else(|| not_provisioned(tenant));
    };
    let with_secret = || {
        status
            .grants
            .iter()
            .filter_map(|grant| Some((grant.name.as_str(), grant.secret_name.as_ref()?)))
    };
    let found = with_secret().find(|(name, _)| *name == grant).map(|(_, secret)| secret.clone());
    found.ok_or_else(|| {
        let remedy = match with_secret().next() {
            Some(_) => output::alternatives(grant, with_secret().map(|(name, _)| name.to_owned())),
            None => "add one with `secretName` to spec.grants".to_owned(),
        };
        Error::not_found(format!(
            "--grant: Tenant {} has no grant {grant:?} with a Secret; {remedy}",
            tenant.name_any()
        ))
    })
}

fn token_of(secret: &Secret) -> Result<String> {
    let message = || {
        format!(
            "Secret {} has no token; use --grant, --token-file or `kubectl kv login`",
            secret.name_any()
        )
    };
    secret_text(secret, "token").ok_or_else(|| Error::new(ErrorKind::Denied, message()))
}

/// Names both missing permissions, so that the user has to ask for them only once.
fn with_denied_secret(mut error: Error, credential: &Credential) -> Error {
    if let Credential::Missing(other) = credential
        && other.kind == ErrorKind::Denied
        && error.kind == ErrorKind::Denied
    {
        error.message = format!("{other}; {error}");
    }
    error
}
