//! Errors that stop a reconcile. The [`ErrorKind`] of an [`Error`] determines the retry delay and whether the user is notified.

use kvfleet_client::admin;
use kvfleet_crds::conditions::Reason;
use kvfleet_identity::{IssueError, SignerError};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The API server rejected a request or was unreachable.
    #[error("cannot {action}")]
    Kubernetes {
        /// For example `apply Service storage/prod`.
        action: String,
        source: Box<kube::Error>,
    },
    /// A member rejected a request or was unreachable.
    #[error("cannot {action}")]
    Member {
        /// For example `put the settings at prod-s0-0`.
        action: String,
        source: Box<admin::Error>,
    },
    /// An object with the desired name belongs to another owner.
    #[error("{kind} {name} exists and is not owned by this object: delete or rename it, and the operator will create it")]
    NotOwned { kind: String, name: String },
    /// A precondition is not met yet. A watch event or a poll triggers the next attempt.
    #[error("{0}")]
    Pending(String),
    /// The API server's objects differ from the cached ones that the decision was based on.
    #[error("a cache is out of date")]
    Stale,
    /// A tenant is frozen or between two shards, so its configuration cannot change.
    #[error("the tenant is moving to another shard: see status.moves of the KvCluster")]
    Moving,
    /// A Secret that cannot be regenerated is missing or unusable.
    #[error("the Secret {name} {problem}: {remedy}")]
    SecretLost {
        name: String,
        problem: String,
        remedy: &'static str,
    },
    /// The spec contains an unusable value.
    #[error("{field}: {problem}")]
    InvalidSpec {
        field: &'static str,
        /// The problem and its remedy.
        problem: String,
    },
    /// The observed state does not allow the reconcile to continue. `reason` goes into the Degraded condition.
    #[error("{message}")]
    Halted {
        reason: Reason,
        /// The problem and its remedy.
        message: String,
    },
    /// An object of a deleted owner with the same name is being garbage-collected.
    #[error("{kind} {name} of a deleted {owner} is still being removed")]
    BeingCollected { kind: String, name: String, owner: String },
    /// A certificate or its key cannot be generated.
    #[error(transparent)]
    Certificate(#[from] IssueError),
    /// The token signing key cannot be generated or used.
    #[error("token signing key: {0}")]
    Signer(#[from] SignerError),
}

/// Retry class of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// May resolve by itself. Retried soon, without notifying the user.
    Transient,
    /// The object changed after it was read. Retried immediately.
    Conflict,
    /// A precondition is not met yet. Retried at a moderate interval.
    Pending,
    /// Needs user action. Reported to the user and retried at a long interval.
    Permanent,
}

impl Error {
    /// Returns a function that wraps an API server error.
    pub fn kubernetes(action: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let action = action.into();
        move |source| Error::Kubernetes {
            action,
            source: Box::new(source),
        }
    }

    /// Returns a function that wraps an admin client error.
    pub fn member(action: impl Into<String>) -> impl FnOnce(admin::Error) -> Self {
        let action = action.into();
        move |source| Error::Member {
            action,
            source: Box::new(source),
        }
    }

    /// Whether the operator lacks an RBAC permission. The API server also returns 403 for quotas, limit ranges, admission policies and
    /// webhooks. Those reject the object itself, so a RoleBinding would not help.
    pub fn is_rbac_denied(&self) -> bool {
        let Error::Kubernetes { source, .. } = self else { return false };
        let kube::Error::Api(status) = source.as_ref() else { return false };
        let admission = ["exceeded quota", "failed quota", "admission webhook", "ValidatingAdmissionPolicy"];
        // The API server uses this wording for every authorizer: `User "…" cannot create resource "secrets" in API group ""`.
        status.code == 403
            && status.message.contains("User \"")
            && status.message.contains(" cannot ")
            && !admission.iter().any(|fragment| status.message.contains(fragment))
    }

    /// Whether the reconcile is waiting for normal progress, such as a learner catching up. Such a wait has no deadline.
    pub fn is_pending(&self) -> bool {
        matches!(self, Error::Pending(_))
    }

    /// Whether a create failed because the namespace is being deleted. No retry will succeed.
    pub fn is_namespace_terminating(&self) -> bool {
        let Error::Kubernetes { source, .. } = self else { return false };
        let kube::Error::Api(status) = source.as_ref() else { return false };
        let causes = status.details.iter().flat_map(|details| &details.causes);
        causes.into_iter().any(|cause| cause.reason == "NamespaceTerminating")
    }

    pub fn kind(&self) -> ErrorKind {
        match self {
            Error::Kubernetes { source, .. } => match source.as_ref() {
                kube::Error::Api(status) => match status.code {
                    409 => ErrorKind::Conflict,
                    // A new RoleBinding takes time to reach the authorizer, as does a new object to reach the admission policies.
                    403 => ErrorKind::Transient,
                    422 if status.message.contains("no params found") => ErrorKind::Transient,
                    429 | 500.. => ErrorKind::Transient,
                    404 => ErrorKind::Pending,
                    _ => ErrorKind::Permanent,
                },
                _ => ErrorKind::Transient,
            },
            Error::Member { source, .. } if source.is_retryable() => ErrorKind::Transient,
            Error::Member { .. } => ErrorKind::Pending,
            Error::Pending(_) | Error::Moving => ErrorKind::Pending,
            Error::Stale => ErrorKind::Conflict,
            Error::BeingCollected { .. } => ErrorKind::Transient,
            Error::NotOwned { .. }
            | Error::SecretLost { .. }
            | Error::InvalidSpec { .. }
            | Error::Halted { .. }
            | Error::Certificate(_)
            | Error::Signer(_) => ErrorKind::Permanent,
        }
    }
}

/// Formats an error and all its causes, for a log line or a condition message.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = String::new();
    let mut next = Some(error);
    while let Some(cause) = next {
        let message = api_message(cause);
        let cause_text = message.map_or_else(|| cause.to_string(), str::to_owned);
        // Some third-party errors repeat their cause in their own message.
        if !text.contains(&cause_text) {
            text.push_str(if text.is_empty() { "" } else { ": " });
            text.push_str(&cause_text);
        }
        next = if message.is_none() { cause.source() } else { None };
    }
    text
}

/// Returns the message of the API server if that is the direct cause. kube would add a dump of the response, and its reason code.
fn api_message(error: &dyn std::error::Error) -> Option<&str> {
    let status = error.source()?.downcast_ref::<Box<kube::core::Status>>()?;
    Some(if status.message.is_empty() {
        &status.reason
    } else {
        &status.message
    })
}

/// Maps a 404 to `None`. Checks only the code, because the API server responds in plain text for an unknown kind.
pub fn ignore_not_found<T>(result: kube::Result<T>) -> kube::Result<Option<T>> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        result => result.map(Some),
    }
}

/// Whether the write succeeded. If the object has changed or was deleted since it was observed, the next reconcile decides again.
pub fn was_written<T>(result: kube::Result<T>, what: String) -> Result<bool, Error> {
    match result {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(Error::kubernetes(what)(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api_error(json: serde_json::Value) -> Error {
        let status: kube::core::Status = serde_json::from_value(json).unwrap();
        Error::kubernetes("apply RoleBinding a/b")(kube::Error::Api(Box::new(status)))
    }

    #[test]
    fn chain_includes_only_the_api_message() {
        let error = api_error(serde_json::json!({ "code": 403, "reason": "Forbidden", "message": "exceeded quota" }));
        assert_eq!(chain(&error), "cannot apply RoleBinding a/b: exceeded quota");
    }

    #[test]
    fn terminating_namespace_is_not_an_rbac_denial() {
        let terminating = api_error(serde_json::json!({
            "status": "Failure", "code": 403, "reason": "Forbidden", "message": "unable to create new content",
            "details": {"name": "b", "kind": "rolebindings", "causes": [{"reason": "NamespaceTerminating", "message": "namespace a is being terminated"}]}
        }));
        assert!(terminating.is_namespace_terminating() && !terminating.is_rbac_denied());
        let denied = status_error(403, RBAC_DENIAL);
        assert!(!denied.is_namespace_terminating() && denied.is_rbac_denied());
        assert!(!Error::Pending("for a person".to_owned()).is_rbac_denied());
    }

    const RBAC_DENIAL: &str = r#"secrets "prod-jwt" is forbidden: User "system:serviceaccount:kvfleet-system:kvfleet" cannot get resource "secrets" in API group "" in the namespace "a""#;

    fn status_error(code: u16, message: &str) -> Error {
        api_error(serde_json::json!({"status": "Failure", "code": code, "reason": "Forbidden", "message": message}))
    }

    #[test]
    fn quota_and_admission_errors_are_not_rbac_denials() {
        for message in [
            r#"secrets "acme-kv-credentials" is forbidden: exceeded quota: s, requested: count/secrets=1, used: count/secrets=4, limited: count/secrets=4"#,
            r#"pods "prod-s0-0" is forbidden: failed quota: q: must specify limits.cpu for: kvnode"#,
            r#"admission webhook "validation.gatekeeper.sh" denied the request: User "x" cannot have this"#,
            r#"services "prod" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: User "x" cannot have this"#,
        ] {
            assert!(!status_error(403, message).is_rbac_denied(), "{message}");
        }
        assert!(!status_error(409, RBAC_DENIAL).is_rbac_denied(), "only a 403 is an RBAC denial");
    }
}
