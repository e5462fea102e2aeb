//! Configures the S3 client.

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};

use super::bucket::{Bucket, invalid_settings, parse_endpoint, retries};
use crate::error::{Error, Result};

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

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct S3Options {
    /// The bucket's region [default: AWS_REGION, or us-east-1]
    #[arg(long = "s3-region", value_name = "REGION")]
    pub region: Option<String>,
    /// Where requests name the bucket [default: path with an endpoint, otherwise virtual-hosted]
    #[arg(long = "s3-addressing", value_name = "STYLE", ignore_case = true)]
    pub addressing: Option<Addressing>,
    /// Request server-side encryption [default: aws:kms with a key, otherwise the bucket's setting]
    #[arg(long = "s3-encryption", value_name = "TYPE", ignore_case = true, value_parser = ["AES256", "aws:kms"])]
    pub encryption: Option<String>,
    /// The id, alias or ARN of the KMS key for server-side encryption
    #[arg(long = "s3-kms-key-id", value_name = "KEY")]
    pub kms_key_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Addressing {
    Path,
    VirtualHosted,
}

/// Returns a client that sends no checksum header, and one that does.
pub(super) fn open(bucket: &Bucket, options: &S3Options) -> Result<(AmazonS3, AmazonS3)> {
    let variable = |name| bucket.variable(name);
    let endpoint = bucket.options.endpoint.as_deref();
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
        None => endpoint.is_none() && !bucket.name.contains('.'),
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket.name)
        .with_region(region)
        .with_virtual_hosted_style_request(is_virtual_hosted)
        .with_disable_bulk_delete(true)
        .with_retry(retries());
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(bucket_endpoint(endpoint, is_virtual_hosted.then_some(bucket.name))?);
    }
    if bucket.options.workload_identity {
        let mut identity = builder.clone().with_client_options(bucket.identity_options()?);
        for (name, key) in IDENTITY_VARIABLES {
            if let Some(value) = variable(name) {
                identity = identity.with_config(key, value);
            }
        }
        builder = builder.with_credentials(identity.build().map_err(invalid_settings)?.credentials().clone());
    } else {
        builder = builder
            .with_access_key_id(bucket.credential("AWS_ACCESS_KEY_ID")?)
            .with_secret_access_key(bucket.credential("AWS_SECRET_ACCESS_KEY")?);
        if variable("AWS_SESSION_TOKEN").is_some() {
            builder = builder.with_token(bucket.credential("AWS_SESSION_TOKEN")?);
        }
    }
    let builder = with_encryption(builder, options)?.with_http_connector(bucket.transport()?);
    let checksummed = builder.clone().with_checksum_algorithm(Checksum::SHA256).build();
    Ok((builder.build().map_err(invalid_settings)?, checksummed.map_err(invalid_settings)?))
}

fn with_encryption(builder: AmazonS3Builder, options: &S3Options) -> Result<AmazonS3Builder> {
    let canonical = |name: &str| if name.eq_ignore_ascii_case("AES256") { "AES256" } else { "aws:kms" };
    match (
        options.encryption.as_deref().map(canonical),
        options.kms_key_id.as_deref().map(str::trim),
    ) {
        (None, None) => Ok(builder),
        (Some(name), None) => Ok(builder.with_config("server_side_encryption".parse().map_err(invalid_settings)?, name)),
        (Some("AES256"), Some(_)) => Err(Error::invalid(
            "--s3-kms-key-id needs --s3-encryption aws:kms; remove one of the flags",
        )),
        (_, Some("")) => Err(Error::invalid("--s3-kms-key-id is empty; give the id, alias or ARN of the key")),
        (_, Some(key)) => Ok(builder.with_sse_kms_encryption(key)),
    }
}

/// Validates the endpoint. For virtual-hosted addressing, the client expects the bucket in its host name.
fn bucket_endpoint(endpoint: &str, host_bucket: Option<&str>) -> Result<String> {
    let mut url = parse_endpoint(endpoint)?;
    if let Some(bucket) = host_bucket {
        let needs_name = || Error::invalid("--s3-addressing virtual-hosted needs a host name in --s3-endpoint; use path addressing");
        let host = url.domain().ok_or_else(needs_name)?;
        if !host.starts_with(&format!("{bucket}.")) {
            url.set_host(Some(&format!("{bucket}.{host}"))).map_err(|_| needs_name())?;
        }
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        error::Reason,
        repository::{BucketOptions, Environment},
    };

    #[test]
    fn missing_credentials_are_refused_before_any_request() {
        let only_id = Environment::from([
            ("AWS_ACCESS_KEY_ID".into(), "id".into()),
            ("AWS_SECRET_ACCESS_KEY".into(), " \n".into()),
        ]);
        for (environment, missing) in [(Environment::new(), "AWS_ACCESS_KEY_ID"), (only_id, "AWS_SECRET_ACCESS_KEY")] {
            let name = "backups";
            let options = &BucketOptions::default();
            let environment = &environment;
            let error = open(
                &Bucket {
                    name,
                    options,
                    environment,
                },
                &S3Options::default(),
            )
            .unwrap_err();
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
}
