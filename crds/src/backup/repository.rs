//! The location of a backup: an S3 bucket or a volume.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// The location of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "has(self.s3) != has(self.volume)",
    "repository needs exactly one of s3 and volume: set one, and remove the other",
)))]
pub struct Repository {
    /// A bucket of an S3-compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "S3Repository")]
    pub s3: Option<S3Repository>,

    /// A directory on a PersistentVolumeClaim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "VolumeRepository")]
    pub volume: Option<VolumeRepository>,
}

/// A bucket of an S3-compatible service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "has(self.credentialsSecret) != (has(self.workloadIdentity) && self.workloadIdentity)",
    "repository.s3 needs exactly one of credentialsSecret and `workloadIdentity: true`: set one, and remove the other",
)))]
pub struct S3Repository {
    /// The name of an existing bucket.
    #[schemars(length(max = 255), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^[a-zA-Z0-9][-.\w]*$')",
        "repository.s3.bucket must be a bucket's name alone, such as backups: leave out s3://, and put a prefix into path",
    )))]
    pub bucket: String,

    /// The prefix of the objects in the bucket. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), extend("x-kubernetes-validations" = path_rules("repository.s3.path")))]
    pub path: Option<String>,

    /// The URL of the service, without the bucket. Default: that of AWS for the region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^https?://([-.\w]+|\[[:.0-9a-fA-F]+\])(:[1-9]\d{0,4})?/?$')",
        "repository.s3.endpoint must be an http or https URL without a path or credentials, such as https://s3.example.org:9000",
    )))]
    pub endpoint: Option<String>,

    /// The bucket's region. Default: us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^\w[-\w]*$')",
        "repository.s3.region must be a region's name, such as eu-west-1: letters, digits, `-` and `_`",
    )))]
    pub region: Option<String>,

    /// The position of the bucket's name in a request. Default: Path with `endpoint` or a dot in the name, else VirtualHosted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Addressing")]
    pub addressing: Option<Addressing>,

    /// The CA certificates to trust for the endpoint. Default: the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "CaBundle")]
    pub ca_bundle: Option<CaBundle>,

    /// A Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("repository.s3.credentialsSecret", "Secret")))]
    pub credentials_secret: Option<String>,

    /// Whether to use the credentials that the platform gives to `pod.serviceAccountName` or to the node. Default false.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub workload_identity: bool,
}

/// The position of the bucket's name in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Addressing {
    /// In the path.
    Path,
    /// In the host name.
    VirtualHosted,
}

/// CA certificates in a ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CaBundle {
    /// The ConfigMap's name.
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("repository.s3.caBundle.configMap", "ConfigMap")))]
    pub config_map: String,

    /// The key that holds the certificates, as PEM. Default ca.crt.
    #[serde(default = "default_ca_key")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^[-.\w]+$')",
        "repository.s3.caBundle.key must be a key of the ConfigMap, such as ca.crt: letters, digits, `-`, `_` and `.`",
    )))]
    pub key: String,
}

/// A directory on a PersistentVolumeClaim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeRepository {
    /// An existing claim that holds only backups. The pods make its files writable for the members' `fsGroup`.
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = claim_rules()))]
    pub claim_name: String,

    /// The directory on the volume, created if it is missing. Default: the root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), extend("x-kubernetes-validations" = path_rules("repository.volume.path")))]
    pub path: Option<String>,
}

impl S3Repository {
    /// Returns `s3://BUCKET` or `s3://BUCKET/PATH`.
    pub fn url(&self) -> String {
        match trimmed(self.path.as_deref()) {
            Some(path) => format!("s3://{}/{path}", self.bucket),
            None => format!("s3://{}", self.bucket),
        }
    }
}

impl VolumeRepository {
    /// Returns `path` without outer slashes, or `None` for the root.
    pub fn directory(&self) -> Option<&str> {
        trimmed(self.path.as_deref())
    }
}

/// Identifies the location. Credentials and other connection settings are not part of it.
impl fmt::Display for Repository {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(s3) = &self.s3 {
            formatter.write_str(&s3.url())?;
            if let Some(endpoint) = &s3.endpoint {
                write!(formatter, " at {}", endpoint.trim_end_matches('/'))?;
            }
        }
        if let Some(volume) = &self.volume {
            write!(formatter, "/{} on {}", volume.directory().unwrap_or_default(), volume.claim_name)?;
        }
        Ok(())
    }
}

fn trimmed(path: Option<&str>) -> Option<&str> {
    path.map(|path| path.trim_matches('/')).filter(|path| !path.is_empty())
}

fn default_ca_key() -> String {
    "ca.crt".to_owned()
}

fn path_rules(field: &str) -> Rules {
    rules::rule(
        r"self.matches(r'^/?(\w[-.\w]*(/|$))*$')",
        &format!(
            "{field} must be names separated by `/`, such as kvfleet/prod: letters, digits, `_`, and after the first also `-` and `.`"
        ),
    )
}

fn claim_rules() -> Rules {
    let not_a_member = rules::rule(
        "!self.matches('^data-.+-s[0-9]+-[0-9]+$')",
        "repository.volume.claimName may not be the volume of a member: create a separate PersistentVolumeClaim for the backup",
    );
    [
        rules::object_name("repository.volume.claimName", "PersistentVolumeClaim"),
        not_a_member,
    ]
    .concat()
}
