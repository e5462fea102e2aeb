//! Configuration of a client: its endpoint, the CA that it trusts, and the source of its token.

use std::{
    env, fmt, fs, io,
    path::{Path, PathBuf},
};

use kvfleet_api::account::Secret;

use super::{
    client::{Client, build_pool, default_http},
    error::Error,
    origin::SecretOrigin,
    token::{TokenFile, TokenSource},
    trust::Trust,
};

/// Error in configuring a [`Client`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// A file is missing, unreadable or not text.
    #[error("cannot read {}: {error}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The reason.
        error: io::Error,
    },
    /// The CA, which the field names, has no certificate or a damaged one.
    #[error("{0} is not a bundle of PEM certificates; use the Secret's `ca.crt`, or `data-ca.crt` of `kvnode certs`")]
    Ca(String),
    /// A required environment variable is missing.
    #[error("set the environment variable {0}")]
    Variable(&'static str),
    /// The endpoint is invalid, or the HTTP client cannot be built.
    #[error(transparent)]
    Client(#[from] Error),
}

enum Ca {
    System,
    Pem(Vec<u8>),
    File(PathBuf),
    /// A file that may come and go. Without it, the system's roots apply.
    OptionalFile(PathBuf),
}

#[derive(Debug)]
enum Token {
    Fixed(Secret),
    File(PathBuf),
}

/// Builds a [`Client`].
///
/// An `https` endpoint is verified against the given CA alone, or against the system's roots if there is none. A client without a token
/// can only [log in](Client::login).
///
/// ```no_run
/// # use kvfleet_client::data::{BuildError, Client};
/// let client = Client::builder("https://prod.storage.svc:8080/api/v1/tenants/acme")
///     .ca_file("/var/run/kvfleet/ca.crt")
///     .token_file("/var/run/kvfleet/token")
///     .build()?;
/// # Ok::<(), BuildError>(())
/// ```
#[must_use]
pub struct ClientBuilder {
    endpoint: String,
    origin: Option<SecretOrigin>,
    ca: Ca,
    token: Token,
    http: Box<dyn Fn() -> reqwest::ClientBuilder + Send + Sync>,
}

impl Client {
    /// Starts to configure a client for the tenant at `endpoint` (`…/api/v1/tenants/<name>`).
    pub fn builder(endpoint: &str) -> ClientBuilder {
        ClientBuilder {
            endpoint: endpoint.trim().to_owned(),
            origin: None,
            ca: Ca::System,
            token: Token::Fixed("".into()),
            http: Box::new(default_http),
        }
    }

    /// Like [`Client::builder`], with an endpoint for each member. The client uses the next one when a member is unavailable.
    pub fn builder_with_endpoints(endpoints: impl IntoIterator<Item = impl Into<String>>) -> ClientBuilder {
        Client::builder(&Vec::from_iter(endpoints.into_iter().map(Into::into)).join(","))
    }

    /// Creates a client from the credentials Secret that is mounted at `directory`. See [`ClientBuilder::from_secret`].
    ///
    /// # Errors
    /// Fails if the file `endpoint` or `token` cannot be read, or if [`ClientBuilder::build`] fails.
    pub fn from_secret(directory: impl AsRef<Path>) -> io::Result<Self> {
        let client = ClientBuilder::from_secret(directory).and_then(ClientBuilder::build);
        client.map_err(|error| match error {
            BuildError::File { error: ref cause, .. } => io::Error::new(cause.kind(), error),
            BuildError::Client(error) => io::Error::other(error),
            error => io::Error::new(io::ErrorKind::InvalidData, error),
        })
    }
}

impl ClientBuilder {
    /// Configures a client from the credentials Secret that is mounted at `directory`. It prefers `tlsEndpoint` to `endpoint`, trusts
    /// `ca.crt` if that exists, and follows changes of the endpoint, `ca.crt` and `token`.
    ///
    /// # Errors
    /// [`BuildError::File`] if the endpoint cannot be read.
    pub fn from_secret(directory: impl AsRef<Path>) -> Result<Self, BuildError> {
        let directory = directory.as_ref();
        let tls_endpoint = Some(directory.join("tlsEndpoint")).filter(|file| file.exists());
        let endpoint = read_text(&tls_endpoint.unwrap_or_else(|| directory.join("endpoint")))?;
        let mut builder = Client::builder(&endpoint).token_file(directory.join("token"));
        builder.ca = Ca::OptionalFile(absolute(directory.join("ca.crt")));
        builder.origin = Some(SecretOrigin::new(absolute(directory.to_owned())));
        Ok(builder)
    }

    /// Configures a client from the environment. An empty variable counts as unset.
    ///
    /// - `KVFLEET_TLS_ENDPOINT`, or else `KVFLEET_ENDPOINT`: one URL, or a comma-separated list.
    /// - `KVFLEET_TOKEN`, or else `KVFLEET_TOKEN_FILE`. Both are optional.
    /// - `KVFLEET_CA`, which is optional: a path, or the PEM text itself.
    ///
    /// # Errors
    /// [`BuildError::Variable`] if no endpoint is set.
    pub fn from_env() -> Result<Self, BuildError> {
        Self::from_variables(|name| env::var(name).ok())
    }

    pub(super) fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Result<Self, BuildError> {
        let variable = |name| lookup(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
        let endpoint = variable("KVFLEET_TLS_ENDPOINT").or_else(|| variable("KVFLEET_ENDPOINT"));
        let builder = Client::builder(&endpoint.ok_or(BuildError::Variable("KVFLEET_ENDPOINT"))?);
        let builder = match (variable("KVFLEET_TOKEN"), variable("KVFLEET_TOKEN_FILE")) {
            (Some(token), _) => builder.token(token),
            (None, Some(file)) => builder.token_file(file),
            (None, None) => builder,
        };
        Ok(match variable("KVFLEET_CA") {
            Some(pem) if pem.contains("-----BEGIN") => builder.ca_pem(pem),
            Some(file) => builder.ca_file(file),
            None => builder,
        })
    }

    /// Trusts only the certificates in `pem`.
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca = Ca::Pem(pem.into());
        self
    }

    /// Trusts only the certificates in a PEM file, which is read for each new connection. While the file is missing or invalid, its last
    /// valid content applies.
    pub fn ca_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Ca::File(absolute(file.into()));
        self
    }

    /// Sends a fixed token.
    pub fn token(mut self, token: impl Into<Secret>) -> Self {
        self.token = Token::Fixed(token.into());
        self
    }

    /// Sends the token in a file, such as a projected ServiceAccount token. The file is read again after a 401, and before a request if the
    /// last read is more than a second ago. While the file is missing or empty, the last token applies.
    pub fn token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.token = Token::File(absolute(file.into()));
        self
    }

    /// Replaces the default HTTP settings, for custom timeouts, proxies or name resolution. Their TLS settings and redirect policy are
    /// ignored. The client calls `http` for each new connection pool.
    pub fn http(mut self, http: impl Fn() -> reqwest::ClientBuilder + Send + Sync + 'static) -> Self {
        self.http = Box::new(http);
        self
    }

    /// Creates the client, without connecting.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if the CA or the endpoint is invalid.
    pub fn build(self) -> Result<Client, BuildError> {
        let tls = self.ca.load()?.into_config().map_err(Error::from)?;
        let new_pool = move || build_pool((self.http)(), tls.clone());
        let source = match self.token {
            Token::Fixed(token) => TokenSource::fixed(token.expose()),
            Token::File(file) => TokenSource::File(TokenFile::new(&read_text(&file)?, file).polled()),
        };
        Ok(Client::assemble(&self.endpoint, self.origin, Box::new(new_pool), source)?)
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("ClientBuilder");
        fields.field("endpoint", &self.endpoint).field("token", &self.token);
        fields.finish_non_exhaustive()
    }
}

impl Ca {
    fn load(self) -> Result<Trust, BuildError> {
        let read = |file: &Path| read_text(file).map(|text| (text.into_bytes(), file.display().to_string()));
        let ((pem, name), trust) = match self {
            Ca::System => return Ok(Trust::new(None)),
            Ca::OptionalFile(file) if !file.exists() => return Ok(Trust::optional(file)),
            Ca::OptionalFile(file) => (read(&file)?, Trust::optional(file)),
            Ca::File(file) => (read(&file)?, Trust::new(Some(file))),
            Ca::Pem(pem) => ((pem, "the CA".to_owned()), Trust::new(None)),
        };
        trust.replace(&pem).ok_or(BuildError::Ca(name))?;
        Ok(trust)
    }
}

/// Makes a path independent of the working directory. It is not canonicalized, because the kubelet replaces a symbolic link in it.
fn absolute(path: PathBuf) -> PathBuf {
    std::path::absolute(&path).unwrap_or(path)
}

fn read_text(path: &Path) -> Result<String, BuildError> {
    let decode = |bytes: Vec<u8>| {
        kvfleet_units::encoding::decode(&bytes).map_err(|problem| io::Error::new(io::ErrorKind::InvalidData, format!("it {problem}")))
    };
    fs::read(path).and_then(decode).map_err(|error| BuildError::File {
        path: path.to_owned(),
        error,
    })
}
