//! The location of a backup: a bucket or a volume.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    clouds::{AzureRepository, GcsRepository},
    location::{CaBundle, Proxy, credential_rules, name_rules, path_rules, trimmed, url},
};
use crate::rules::{self, Rules};

/// The location of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "[has(self.s3), has(self.azure), has(self.gcs), has(self.volume)].exists_one(set, set)",
    "repository needs exactly one of s3, azure, gcs and volume: set one, and remove the others",
)))]
pub struct Repository {
    /// A bucket of an S3-compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "S3Repository")]
    pub s3: Option<S3Repository>,

    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "AzureRepository")]
    pub azure: Option<AzureRepository>,

    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "GcsRepository")]
    pub gcs: Option<GcsRepository>,

    /// A directory on a PersistentVolumeClaim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "VolumeRepository")]
    pub volume: Option<VolumeRepository>,

    /// The proxy for the object store and its token service. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Proxy")]
    pub proxy: Option<Proxy>,
}

/// A bucket of an S3-compatible service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = credential_rules("s3")))]
pub struct S3Repository {
    /// The name of an existing bucket.
    #[schemars(length(max = 255), extend("x-kubernetes-validations" = name_rules("s3", "bucket", "s3")))]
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

    /// The encryption that each write requests. Default: the bucket's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ServerSideEncryption")]
    pub server_side_encryption: Option<ServerSideEncryption>,

    /// A Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("repository.s3.credentialsSecret", "Secret")))]
    pub credentials_secret: Option<String>,

    /// Whether to use the credentials that AWS gives to `pod.serviceAccountName` or to the node. Default false.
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

/// Encryption by the S3 service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "!has(self.kmsKeyId) || self.algorithm == 'aws:kms'",
    "repository.s3.serverSideEncryption.kmsKeyId needs the algorithm aws:kms: change it, or remove the key",
)))]
pub struct ServerSideEncryption {
    /// `AES256` for SSE-S3, or `aws:kms` for SSE-KMS.
    #[schemars(length(max = 16), extend("enum" = ["AES256", "aws:kms"]))]
    pub algorithm: String,

    /// The id, alias or ARN of the KMS key. Default: the account's key for S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub kms_key_id: Option<String>,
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
        url("s3", &self.bucket, self.path.as_deref())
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
        let s3 = self.s3.as_ref().map(|s3| (s3.url(), s3.endpoint.as_ref()));
        let azure = self
            .azure
            .as_ref()
            .map(|azure| (azure.url(), azure.endpoint.as_ref().or(Some(&azure.account))));
        if let Some((url, endpoint)) = s3.or(azure).or(self.gcs.as_ref().map(|gcs| (gcs.url(), gcs.endpoint.as_ref()))) {
            formatter.write_str(&url)?;
            if let Some(endpoint) = endpoint {
                write!(formatter, " at {}", endpoint.trim_end_matches('/'))?;
            }
        }
        if let Some(volume) = &self.volume {
            write!(formatter, "/{} on {}", volume.directory().unwrap_or_default(), volume.claim_name)?;
        }
        Ok(())
    }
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
