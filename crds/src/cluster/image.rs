//! `spec.image`: the members' container image.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// The container image of the members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// The repository, without a tag. Default: taken from the operator's node image at creation. A running cluster keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub repository: Option<String>,

    /// The tag. Default: taken from the operator's node image at creation. A running cluster keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-zA-Z0-9_][a-zA-Z0-9._-]*$')",
        "image.tag must be a tag alone, such as 1.2.3, of letters, digits, `_`, `.` and `-`: the rest goes into image.repository and image.digest",
    )))]
    pub tag: Option<String>,

    /// The digest: `sha256:` and 64 hexadecimal digits. It takes precedence over the tag. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^sha256:[0-9a-f]{64}$')",
        "image.digest must be `sha256:` and 64 lower-case hexadecimal digits: copy the part of the image reference after `@`",
    )))]
    pub digest: Option<String>,

    /// The image pull policy. Default: the chart's `node.image.pullPolicy`, which is IfNotPresent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PullPolicy")]
    pub pull_policy: Option<PullPolicy>,

    /// Secrets in this namespace with registry credentials, added to the chart's `node.imagePullSecrets`. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub pull_secrets: Vec<PullSecret>,
}

impl Image {
    /// Whether a tag or a digest is set.
    pub fn has_version(&self) -> bool {
        self.tag.is_some() || self.digest.is_some()
    }
}

/// An optional registry with an optional port, and a path in lower case, as container runtimes parse it.
const REPOSITORY: &str = "^([a-zA-Z0-9][-a-zA-Z0-9.]*(:[0-9]+)?/)?[a-z0-9]+(([./]|__?|-+)[a-z0-9]+)*";

/// `repository: name:tag` is accepted if `digest` is set and `tag` is not, because the result is a valid reference.
pub(super) fn repository_rules() -> Rules {
    let is_pinned = "has(self.digest) && !has(self.tag)";
    let rule = format!(
        "!has(self.repository) || self.repository.matches('{REPOSITORY}$') \
         || ({is_pinned} && self.repository.matches('{REPOSITORY}:[a-zA-Z0-9_][a-zA-Z0-9._-]*$'))"
    );
    let message = "image.repository must be a repository alone, in lower case and without a scheme, such as registry.example.com/team/kvfleet-node: \
                   a tag goes into image.tag, and a digest into image.digest";
    rules::at_field("repository", rules::ratcheted(&rule, message))
}

/// An image pull policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    /// Pull each time a container starts.
    Always,
    /// Pull if the node does not have the image.
    IfNotPresent,
    /// Never pull. The image must be on the node.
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
