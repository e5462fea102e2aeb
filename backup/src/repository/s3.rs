//! Configures the S3 client.
//!
//! Without credentials, the client would request them from the cloud's instance metadata address. That happens only with
//! `--s3-workload-identity`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use object_store::{
    BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    prefix::PrefixStore,
};
use reqwest::Url;

use crate::error::{Error, Reason, Result, describe};

/// The variables with which a cloud passes a workload's identity.
const IDENTITY_VARIABLES: [(&str, AmazonS3ConfigKey); 8] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        AmazonS3ConfigKey::ContainerCredentialsRelativeUri,
    ),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
    ),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", AmazonS3ConfigKey::MetadataEndpoint),
];

/// Environment variables by name.
pub type Environment = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct S3Options {
    /// The URL of the S3 server [default: AWS_ENDPOINT_URL, or Amazon S3]
    #[arg(long = "s3-endpoint", value_name = "URL")]
    pub endpoint: Option<String>,
    /// The bucket's region [default: AWS_REGION, or us-east-1]
    #[arg(long = "s3-region", value_name = "REGION")]
    pub region: Option<String>,
    /// Where requests name the bucket [default: path with an endpoint, otherwise virtual-hosted]
    #[arg(long = "s3-addressing", value_name = "STYLE", ignore_case = true)]
    pub addressing: Option<Addressing>,
    /// The CAs of the server's certificate, in PEM [default: the public CAs]
    #[arg(long = "s3-ca-file", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Get credentials from the cloud instead of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long = "s3-workload-identity")]
    pub workload_identity: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Addressing {
    Path,
    VirtualHosted,
}

pub(super) fn process_environment() -> Environment {
    let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    variables.filter(|(name, _)| name.starts_with("AWS_")).collect()
}

/// Opens `BUCKET/PATH`.
pub(super) fn open(location: &str, options: &S3Options, environment: &Environment) -> Result<Arc<dyn ObjectStore>> {
    let (bucket, path) = location.split_once('/').unwrap_or((location, ""));
    if bucket.is_empty()
        || !bucket
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter))
    {
        return Err(Error::invalid(
            "--repository must be s3://BUCKET/PATH, with a bucket name of letters, digits, `-` and `.`; give the server as --s3-endpoint",
        ));
    }
    let path = object_store::path::Path::parse(path.trim_matches('/'))
        .map_err(|error| Error::invalid(format!("the path in --repository is invalid: {error}")))?;
    // A Secret that was created from a file often ends with a line break.
    let variable = |name: &str| {
        environment
            .get(name)
            .map(|value| value.trim_matches(is_padding))
            .filter(|value| !value.is_empty())
    };
    let endpoint = options.endpoint.as_deref().map(str::trim);
    let endpoint = endpoint
        .or_else(|| variable("AWS_ENDPOINT_URL_S3"))
        .or_else(|| variable("AWS_ENDPOINT_URL"));
    let region = options.region.as_deref().map(str::trim);
    let region = region.or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or("us-east-1");
    if region.is_empty()
        || !region
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
    {
        return Err(Error::invalid(format!(
            "--s3-region {region:?} is not a region; use a name such as eu-west-1"
        )));
    }
    let is_virtual_hosted = match options.addressing {
        Some(addressing) => addressing == Addressing::VirtualHosted,
        // Amazon's wildcard certificate does not cover a bucket name with a dot.
        None => endpoint.is_none() && !bucket.contains('.'),
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region)
        .with_virtual_hosted_style_request(is_virtual_hosted)
        .with_disable_bulk_delete(true)
        .with_client_options(client_options(options.ca_file.as_deref())?)
        .with_retry(retries());
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(bucket_endpoint(endpoint, is_virtual_hosted.then_some(bucket))?);
    }
    if options.workload_identity {
        for (name, key) in IDENTITY_VARIABLES {
            if let Some(value) = variable(name) {
                builder = builder.with_config(key, value);
            }
        }
    } else {
        let credential = |name: &str| {
            let value = variable(name).filter(|value| value.chars().all(|letter| letter.is_ascii_graphic()));
            let message = format!("{name} is not set or not printable ASCII; set the bucket's credentials, or use --s3-workload-identity");
            value.ok_or_else(|| Error::new(Reason::AccessDenied, message))
        };
        builder = builder
            .with_access_key_id(credential("AWS_ACCESS_KEY_ID")?)
            .with_secret_access_key(credential("AWS_SECRET_ACCESS_KEY")?);
        if variable("AWS_SESSION_TOKEN").is_some() {
            builder = builder.with_token(credential("AWS_SESSION_TOKEN")?);
        }
    }
    // The client uses the process's default provider. An error means that it is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let store = builder.build();
    let store = store.map_err(|error| Error::invalid(format!("the S3 settings are invalid: {}", describe(&error))))?;
    Ok(Arc::new(PrefixStore::new(store, path)))
}

fn is_padding(letter: char) -> bool {
    letter.is_whitespace() || letter == '\u{feff}'
}

/// Validates the endpoint. For virtual-hosted addressing, the client expects the bucket in its host name.
fn bucket_endpoint(endpoint: &str, host_bucket: Option<&str>) -> Result<String> {
    let invalid = || Error::invalid("--s3-endpoint must be a URL such as https://s3.example.com, without credentials or a query");
    let mut url = Url::parse(endpoint).map_err(|_| invalid())?;
    if !matches!(url.scheme(), "http" | "https") || !url.username().is_empty() || url.password().is_some() || url.query().is_some() {
        return Err(invalid());
    }
    if let Some(bucket) = host_bucket {
        let needs_name = || Error::invalid("--s3-addressing virtual-hosted needs a host name in --s3-endpoint; use path addressing");
        let host = url.domain().ok_or_else(needs_name)?;
        if !host.starts_with(&format!("{bucket}.")) {
            url.set_host(Some(&format!("{bucket}.{host}"))).map_err(|_| invalid())?;
        }
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

fn client_options(ca_file: Option<&Path>) -> Result<ClientOptions> {
    let roots = match ca_file {
        Some(file) => read_roots(file)?,
        None => {
            let roots = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
            roots.filter_map(|root| Certificate::from_der(root).ok()).collect()
        }
    };
    let options = ClientOptions::new()
        .with_allow_http(true)
        .with_no_system_certificates(true)
        .with_connect_timeout(Duration::from_secs(5))
        .with_timeout(Duration::from_secs(60));
    Ok(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
}

fn read_roots(file: &Path) -> Result<Vec<Certificate>> {
    let invalid = |problem: &dyn std::fmt::Display| Error::invalid(format!("--s3-ca-file {}: {problem}", file.display()));
    let bytes = std::fs::read(file).map_err(|error| invalid(&error))?;
    let text = kvfleet_units::encoding::decode(&bytes).map_err(|error| invalid(&error))?;
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let roots = Certificate::from_pem_bundle(lines.join("\n").as_bytes()).ok();
    roots
        .filter(|roots| !roots.is_empty())
        .ok_or_else(|| invalid(&"it must contain the CA's certificate in PEM form"))
}

/// Retries only briefly. The callers repeat the work, and report the error in the meantime.
fn retries() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(2),
            base: 2.0,
        },
        max_retries: 4,
        retry_timeout: Duration::from_secs(15),
    }
}

/// Shortens an error of the store. Of an S3 error document only the code and message remain, because the rest may quote the request's
/// session token.
pub(super) fn summarize(cause: &str) -> String {
    let element = |name: &str| Some(cause.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let summary = match element("Code") {
        Some(code) => format!("{code} ({})", element("Message").unwrap_or("no message").replace("&#34;", "\"")),
        // The client puts its URL and retry settings before the cause.
        None => cause.split_once(" - HTTP error: ").map_or(cause, |(_, cause)| cause).to_owned(),
    };
    let letters = summary.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
    letters.take(600).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_credentials_are_refused_before_any_request() {
        let only_id = Environment::from([
            ("AWS_ACCESS_KEY_ID".into(), "id".into()),
            ("AWS_SECRET_ACCESS_KEY".into(), " \n".into()),
        ]);
        for (environment, missing) in [(Environment::new(), "AWS_ACCESS_KEY_ID"), (only_id, "AWS_SECRET_ACCESS_KEY")] {
            let error = open("backups/prod", &S3Options::default(), &environment).unwrap_err();
            assert_eq!(error.reason, Reason::AccessDenied);
            assert!(error.message.starts_with(missing), "{error}");
        }
    }

    #[test]
    fn virtual_hosted_endpoint_has_the_bucket_once() {
        for endpoint in ["https://s3.example.com:9000/", "https://backups.s3.example.com:9000"] {
            let url = bucket_endpoint(endpoint, Some("backups")).unwrap();
            assert_eq!(url, "https://backups.s3.example.com:9000");
        }
        assert!(bucket_endpoint("http://127.0.0.1:9000", Some("backups")).is_err());
        for invalid in ["s3.example.com", "s3.example.com:9000", "https://user:secret@s3.example.com"] {
            let error = bucket_endpoint(invalid, None).unwrap_err();
            assert!(error.message.contains("--s3-endpoint") && !error.message.contains("secret"));
        }
    }

    #[test]
    fn error_document_is_reduced_to_its_code_and_message() {
        let cause = "403: <Error><Code>SignatureDoesNotMatch</Code><Message>Check\nthe key</Message><CanonicalRequest>token</Cano";
        assert_eq!(summarize(cause), "SignatureDoesNotMatch (Check the key)");
    }
}
