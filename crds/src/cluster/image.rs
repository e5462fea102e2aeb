//! The image of the members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The container image of the members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// The repository, without a tag. Default: that of the operator's node image when the cluster is made. A
    /// running cluster keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[a-zA-Z0-9][a-zA-Z0-9._:/-]*$"))]
    pub repository: Option<String>,

    /// The tag. Default: that of the operator's node image when the cluster is made. A running cluster keeps
    /// its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[a-zA-Z0-9_][a-zA-Z0-9._-]*$"))]
    pub tag: Option<String>,

    /// The digest, `sha256:` and 64 hexadecimal digits. It decides what runs, whatever the tag says. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^sha256:[0-9a-f]{64}$"))]
    pub digest: Option<String>,

    /// When a node fetches the image. Default: the chart's `node.image.pullPolicy`, which is IfNotPresent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PullPolicy")]
    pub pull_policy: Option<PullPolicy>,

    /// Secrets of this namespace that hold the registry's credentials, beside the chart's `node.imagePullSecrets`. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub pull_secrets: Vec<PullSecret>,
}

impl Image {
    /// Whether it says which version is to run, by tag or by digest.
    pub fn names_version(&self) -> bool {
        self.tag.is_some() || self.digest.is_some()
    }
}

/// When a node fetches an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    /// Each time a container starts.
    Always,
    /// When the node does not have it.
    IfNotPresent,
    /// Not at all: the image must be on the node.
    Never,
}

/// A Secret with the credentials of a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PullSecret {
    /// The Secret's name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}
