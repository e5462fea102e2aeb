//! The flags and environment variables that choose a tenant or a Kubernetes cluster.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::builder::{OsStringValueParser, TypedValueParser};

use super::kubeconfig::{KubectlFlags, variable};
use crate::error::{Error, Result};

/// Tokens and CA bundles are far smaller.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The value of `--request-timeout=0`. Unlike `Duration::MAX`, it can be added to a time.
pub(super) const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3_600);
const DEFAULT_RETRY_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const ADMIN_VARIABLE: &str = "KVFLEET_ADMIN";

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectOptions {
    /// The Tenant. Default: the only one in the namespace
    #[arg(short, long, global = true, value_name = "NAME")]
    pub tenant: Option<String>,
    /// Use the Secret of this grant instead of the Tenant's own
    #[arg(long, global = true, value_name = "NAME")]
    pub grant: Option<String>,
    /// The namespace. Default: that of the context
    #[arg(short, long, global = true, value_name = "NAME", overrides_with = "namespace")]
    pub namespace: Option<String>,
    /// The context of the kubeconfig
    #[arg(long, global = true, value_name = "NAME", overrides_with = "context")]
    pub context: Option<String>,
    /// The kubeconfig. Default: as for kubectl
    #[arg(long, global = true, value_name = "FILE", overrides_with = "kubeconfig", value_parser = path_or_empty())]
    pub kubeconfig: Option<PathBuf>,
    /// Connect to this URL instead of through a port-forward [env: KVFLEET_ENDPOINT]
    #[arg(long, global = true, value_name = "URL")]
    endpoint: Option<String>,
    /// A file with the token [env: KVFLEET_TOKEN_FILE, or the token itself in KVFLEET_TOKEN]
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// The CA of an https endpoint [env: KVFLEET_CA_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The time limit of one request, with its retries. A number is seconds, and 0 is no limit
    #[arg(long, global = true, value_name = "DURATION", default_value = "10s", value_parser = request_timeout)]
    #[arg(overrides_with = "request_timeout")]
    pub request_timeout: Duration,
    #[command(flatten)]
    pub kubectl: KubectlFlags,
    /// Set by the command, not by a flag.
    #[arg(skip)]
    pub need: Need,
}

/// The state of a cluster that a command needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Need {
    #[default]
    Quorum,
    /// A `bounded` or `any` read, which a member also serves without a leader.
    LocalRead,
    /// A quorum, on a route that may carry the user's password or session.
    Login,
}

/// A token that the user has given.
#[derive(Clone)]
pub(super) enum GivenToken {
    File(PathBuf),
    Value(String),
}

fn request_timeout(text: &str) -> std::result::Result<Duration, String> {
    let timeout = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => kvfleet_units::duration::parse(text).map_err(|error| error.to_string())?,
    };
    Ok(if timeout.is_zero() { NO_TIMEOUT } else { timeout.min(NO_TIMEOUT) })
}

/// Returns how long failed attempts are repeated. This is bounded even if `--request-timeout` is not.
pub(super) fn retry_timeout(request_timeout: Duration) -> Duration {
    if request_timeout == NO_TIMEOUT {
        DEFAULT_RETRY_TIMEOUT
    } else {
        request_timeout
    }
}

/// clap's own parser rejects an empty path.
fn path_or_empty() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

impl ConnectOptions {
    /// Whether the tenant is reached without Kubernetes. With a token, `-t` only names the tenant at the endpoint.
    pub fn is_direct(&self) -> bool {
        self.endpoint().is_some() && self.grant.is_none() && (self.tenant.is_none() || self.given_token().is_some())
    }

    /// Whether an endpoint or a token is given. Both belong to one tenant, and must not be used for another.
    pub fn is_for_one_tenant(&self) -> bool {
        self.endpoint().is_some() || self.given_token().is_some()
    }

    /// Whether there is an endpoint, and no flag that only Kubernetes can serve.
    pub fn may_be_direct(&self) -> bool {
        self.endpoint().is_some()
            && self.grant.is_none()
            && self.kubeconfig.is_none()
            && self.context.is_none()
            && self.kubectl.first_given().is_none()
    }

    /// Returns the name of a given flag that has no effect without Kubernetes.
    fn kubernetes_flag(&self) -> Option<&'static str> {
        let flags = [
            self.namespace.as_ref().map(|_| "--namespace"),
            self.context.as_ref().map(|_| "--context"),
            self.kubeconfig.as_ref().map(|_| "--kubeconfig"),
        ];
        flags.into_iter().flatten().next().or_else(|| self.kubectl.first_given())
    }

    /// Fails if a flag for Kubernetes would be ignored because of an endpoint.
    pub(super) fn check_direct(&self) -> Result<()> {
        if let Some(flag) = self.kubectl.first_given() {
            return Err(Error::usage(format!(
                "{flag} is for the API server, but this command connects only to the endpoint; remove it, and use --token-file, \
                 --ca-file or `kubectl kv login USER --password-stdin` for the tenant"
            )));
        }
        match self.kubernetes_flag() {
            Some(flag) if self.endpoint.is_none() => Err(Error::usage(format!(
                "{flag} has no effect while KVFLEET_ENDPOINT or KVFLEET_TLS_ENDPOINT is set; unset the variable, or remove the flag"
            ))),
            _ => Ok(()),
        }
    }

    /// Fails if a command for a cluster would act on another target than its flags name.
    pub fn check_for_cluster(&self) -> Result<()> {
        if let Some(flag) = variable(ADMIN_VARIABLE).and(self.kubernetes_flag()) {
            return Err(Error::usage(format!(
                "{flag} cannot be combined with {ADMIN_VARIABLE}; unset the variable, or remove the flag"
            )));
        }
        let message = "--endpoint names a tenant, but this command needs a cluster; name a KvCluster, or use --admin where it is offered";
        self.endpoint.as_ref().map_or(Ok(()), |_| Err(Error::usage(message)))
    }

    /// The variables may list several endpoints for the client libraries. The plugin uses the first.
    pub fn endpoint(&self) -> Option<String> {
        let listed = variable("KVFLEET_TLS_ENDPOINT").or_else(|| variable("KVFLEET_ENDPOINT"));
        self.endpoint.clone().or_else(|| Some(listed?.split(',').next()?.trim().to_owned()))
    }

    pub(super) fn given_token(&self) -> Option<GivenToken> {
        let token = self.token_file.clone().map(GivenToken::File);
        let token = token.or_else(|| variable("KVFLEET_TOKEN").map(GivenToken::Value));
        token.or_else(|| variable("KVFLEET_TOKEN_FILE").map(|file| GivenToken::File(file.into())))
    }

    /// Returns the PEM text of the given CA. `KVFLEET_CA` is the variable of the client libraries: a path, or the text itself.
    pub(super) fn given_ca(&self) -> Result<Option<String>> {
        match (&self.ca_file, variable("KVFLEET_CA_FILE"), variable("KVFLEET_CA")) {
            (Some(file), ..) => read_text("--ca-file", file).map(Some),
            (_, Some(file), _) => read_text("KVFLEET_CA_FILE", Path::new(&file)).map(Some),
            (.., Some(file)) if !file.contains("-----BEGIN") => read_text("KVFLEET_CA", Path::new(&file)).map(Some),
            (.., pem) => Ok(pem),
        }
    }
}

impl GivenToken {
    pub(super) fn read(&self) -> Result<String> {
        let (name, text) = match self {
            GivenToken::File(file) => (format!("--token-file {}", file.display()), read_text("--token-file", file)?),
            GivenToken::Value(text) => ("KVFLEET_TOKEN".to_owned(), text.clone()),
        };
        // It may have been copied from a header or a manifest. A quote at only one end may be part of a password.
        let text = text.trim();
        let is_quoted = ['"', '\'']
            .into_iter()
            .any(|quote| text.starts_with(quote) && text.ends_with(quote));
        let token = if is_quoted || text.contains("eyJ") {
            text.trim_matches(['"', '\''])
        } else {
            text
        };
        let token = token.strip_prefix("Bearer ").unwrap_or(token).trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::usage(format!("{name} must hold one token on one line, and nothing else")));
        }
        Ok(token.to_owned())
    }
}

/// Reads a small text file in UTF-8, or in UTF-16 with a byte order mark. `flag` names it in errors.
pub fn read_text(flag: &str, file: &Path) -> Result<String> {
    use std::io::Read;
    // The value may be a token that was passed in place of its file.
    let name = file.display().to_string();
    let name = if name.starts_with("eyJ") { "<a token>" } else { &name };
    let mut bytes = Vec::new();
    let read = std::fs::File::open(file).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| Error::usage(format!("cannot read {flag} {name}: {error}")))? as u64 > MAX_FILE_BYTES {
        return Err(Error::usage(format!(
            "{flag} {name} is larger than 4 MiB: check that it is the right file"
        )));
    }
    kvfleet_units::encoding::decode(&bytes).map_err(|problem| Error::usage(format!("{flag} {name} {problem}")))
}
