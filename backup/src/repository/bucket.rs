//! The settings that the clients of all object stores share.
//!
//! Without credentials, a client would request them from the cloud's instance metadata address. That happens only with
//! `--workload-identity`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use object_store::{BackoffConfig, Certificate, ClientOptions, RetryConfig};
use reqwest::Url;
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::transport::{CONNECT_TIMEOUT, Transport};
use crate::error::{Error, Reason, Result, describe};

const DEFAULT_STALL_TIMEOUT: Duration = Duration::from_secs(60);
const TOKEN_TIMEOUT: Duration = Duration::from_secs(60);

/// Environment variables by name.
pub type Environment = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct BucketOptions {
    /// The URL of the server [default: AWS_ENDPOINT_URL for S3, or that of the cloud]
    #[arg(long = "s3-endpoint", visible_alias = "endpoint", value_name = "URL")]
    pub endpoint: Option<String>,
    /// The CAs of the server's certificate, in PEM [default: the public CAs]
    #[arg(long = "s3-ca-file", visible_alias = "ca-file", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Get credentials from the cloud instead of a key in the environment
    #[arg(long = "s3-workload-identity", visible_alias = "workload-identity")]
    pub workload_identity: bool,
    /// The time without progress after which a request to a bucket is repeated [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = kvfleet_units::duration::parse)]
    pub stall_timeout: Option<Duration>,
}

/// The server that a client connects to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    Store,
    /// The service that issues tokens, such as STS. It keeps its public certificate if the store has a private one.
    Identity,
}

/// A bucket or container, and the way to reach it.
pub(super) struct Bucket<'a> {
    pub(super) name: &'a str,
    pub(super) options: &'a BucketOptions,
    pub(super) environment: &'a Environment,
}

impl Bucket<'_> {
    /// Trims the value, because a Secret that was created from a file often ends with a line break.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        let is_padding = |letter: char| letter.is_whitespace() || letter == '\u{feff}';
        Some(self.environment.get(name)?.trim_matches(is_padding)).filter(|value| !value.is_empty())
    }

    pub(super) fn credential(&self, name: &str) -> Result<&str> {
        let value = self
            .variable(name)
            .filter(|value| value.chars().all(|letter| letter.is_ascii_graphic()));
        value.ok_or_else(|| no_credentials(&format!("{name} is not set or not printable ASCII")))
    }

    /// Returns the validated `--endpoint`, without a trailing slash.
    pub(super) fn endpoint(&self) -> Result<Option<String>> {
        let url = self.options.endpoint.as_deref().map(parse_endpoint).transpose()?;
        Ok(url.map(|url| url.as_str().trim_end_matches('/').to_owned()))
    }

    /// Returns the client of the store.
    pub(super) fn transport(&self) -> Result<Transport> {
        let stall_timeout = self.options.stall_timeout.unwrap_or(DEFAULT_STALL_TIMEOUT);
        if !(Duration::from_secs(1)..=Duration::from_secs(3_600)).contains(&stall_timeout) {
            return Err(Error::invalid("--stall-timeout must be from 1s to 1h"));
        }
        Transport::new(&roots(self.options.ca_file.as_deref(), Server::Store)?, stall_timeout).map_err(invalid_settings)
    }

    /// Returns the options of the client that requests tokens.
    pub(super) fn identity_options(&self) -> Result<ClientOptions> {
        let mut options = ClientOptions::new()
            .with_allow_http(true)
            .with_no_system_certificates(true)
            .with_connect_timeout(CONNECT_TIMEOUT)
            .with_timeout(TOKEN_TIMEOUT);
        for root in roots(self.options.ca_file.as_deref(), Server::Identity)? {
            options = options.with_root_certificate(Certificate::from_der(&root).map_err(invalid_settings)?);
        }
        Ok(options)
    }
}

pub(super) fn process_environment() -> Environment {
    let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    variables.collect()
}

pub(super) fn no_credentials(problem: &str) -> Error {
    Error::new(
        Reason::AccessDenied,
        format!("{problem}; set the bucket's credentials, or use --workload-identity"),
    )
}

pub(super) fn invalid_settings(error: impl std::error::Error + 'static) -> Error {
    Error::invalid(format!("the settings of the repository are invalid: {}", describe(&error)))
}

pub(super) fn parse_endpoint(endpoint: &str) -> Result<Url> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none() && url.query().is_none()
    };
    let invalid =
        || Error::invalid("--endpoint (--s3-endpoint) must be a URL such as https://s3.example.com, without credentials or a query");
    Url::parse(endpoint.trim()).ok().filter(is_plain).ok_or_else(invalid)
}

fn roots(ca_file: Option<&Path>, server: Server) -> Result<Vec<CertificateDer<'static>>> {
    let mut roots = ca_file.map(read_roots).transpose()?.unwrap_or_default();
    if ca_file.is_none() || server == Server::Identity {
        roots.extend_from_slice(webpki_root_certs::TLS_SERVER_ROOT_CERTS);
    }
    Ok(roots)
}

fn read_roots(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let invalid = |problem: &dyn std::fmt::Display| Error::invalid(format!("--s3-ca-file {}: {problem}", file.display()));
    let bytes = std::fs::read(file).map_err(|error| invalid(&error))?;
    let text = kvfleet_units::encoding::decode(&bytes).map_err(|error| invalid(&error))?;
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let roots = CertificateDer::pem_slice_iter(lines.join("\n").as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .ok();
    roots
        .filter(|roots| !roots.is_empty())
        .ok_or_else(|| invalid(&"it must contain the CA's certificate in PEM form"))
}

/// Retries only briefly. [`super::retry`] continues, and reports the error in the meantime.
pub(super) fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(2),
            base: 2.0,
        },
        max_retries: 2,
        retry_timeout: Duration::from_secs(15),
    }
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};

    use super::*;

    #[test]
    fn bundle_replaces_the_public_cas_only_for_the_store() {
        let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS;
        let file = tempfile::NamedTempFile::new().unwrap();
        let pem = format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            STANDARD.encode(&public[0])
        );
        std::fs::write(&file, pem).unwrap();
        let counts = [Server::Store, Server::Identity].map(|server| roots(Some(file.path()), server).unwrap().len());
        assert_eq!(counts, [1, 1 + public.len()]);
    }
}
