//! Repositories in Azure and Google Cloud.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::location::{CaBundle, credential_rules, name_rules, path_rules, url};
use crate::rules::{self, Rules};

/// A container of Azure Blob Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = credential_rules("azure")))]
pub struct AzureRepository {
    /// The name of the storage account.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-z0-9]+$')",
        "repository.azure.account must be the name of a storage account alone, such as acmebackups: lower-case letters and digits",
    )))]
    pub account: String,

    /// The name of an existing container.
    #[schemars(length(max = 63), extend("x-kubernetes-validations" = name_rules("azure", "container", "az")))]
    pub container: String,

    /// The prefix of the blobs in the container. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), extend("x-kubernetes-validations" = path_rules("repository.azure.path")))]
    pub path: Option<String>,

    /// The URL of the account, without the container. Default: that in the public Azure cloud.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = endpoint_rules("azure")))]
    pub endpoint: Option<String>,

    /// The CA certificates to trust for the endpoint. Default: the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "CaBundle")]
    pub ca_bundle: Option<CaBundle>,

    /// A Secret with the key `AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("repository.azure.credentialsSecret", "Secret")))]
    pub credentials_secret: Option<String>,

    /// Whether to use the Microsoft Entra identity of `pod.serviceAccountName`, or else that of the node. Default false.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub workload_identity: bool,
}

/// A bucket of Google Cloud Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = credential_rules("gcs")))]
pub struct GcsRepository {
    /// The name of an existing bucket.
    #[schemars(length(max = 255), extend("x-kubernetes-validations" = name_rules("gcs", "bucket", "gs")))]
    pub bucket: String,

    /// The prefix of the objects in the bucket. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), extend("x-kubernetes-validations" = path_rules("repository.gcs.path")))]
    pub path: Option<String>,

    /// The URL of the service, without the bucket. Default: Google's public endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = endpoint_rules("gcs")))]
    pub endpoint: Option<String>,

    /// The CA certificates to trust for the endpoint. Default: the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "CaBundle")]
    pub ca_bundle: Option<CaBundle>,

    /// A Secret whose key `GOOGLE_SERVICE_ACCOUNT_KEY` holds the JSON key of a service account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("repository.gcs.credentialsSecret", "Secret")))]
    pub credentials_secret: Option<String>,

    /// Whether to use the identity that GKE gives to `pod.serviceAccountName` or to the node. Default false.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub workload_identity: bool,
}

impl AzureRepository {
    /// Returns `az://CONTAINER` or `az://CONTAINER/PATH`.
    pub fn url(&self) -> String {
        url("az", &self.container, self.path.as_deref())
    }
}

impl GcsRepository {
    /// Returns `gs://BUCKET` or `gs://BUCKET/PATH`.
    pub fn url(&self) -> String {
        url("gs", &self.bucket, self.path.as_deref())
    }
}

fn endpoint_rules(store: &str) -> Rules {
    rules::rule(
        r"self.matches(r'^https?://[-.:\w\[\]]+(/[-.\w]*)*$')",
        &format!(
            "repository.{store}.endpoint must be an http or https URL without credentials or a query, such as https://storage.example.org"
        ),
    )
}
