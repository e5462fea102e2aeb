//! The [`Outcome`] of reconciling one shard, from which status is computed.

use std::time::Duration;

use kvfleet_crds::{
    cluster::{AuthStatus, CertificateStatus, TlsStatus, TrustStatus},
    conditions::Reason,
};

use super::{observe::blockers::PodBlocker, plan::Step, validate::Validated};
use crate::error::Error;

/// Time for which a healthy cluster may appear unhealthy before status reports it.
pub const STATUS_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// The results of the steps. The default means that none has run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// `None` if the fetch or the validation failed.
    pub validated: Option<Validated>,
    /// The last step of the plan.
    pub step: Option<Step>,
    /// The first error of any part other than the settings.
    pub error: Option<Error>,
    /// The result of the last certificate check.
    pub trust: Option<TrustStatus>,
    /// The expiries of all certificates. `None` before the first check, and for every shard but the first.
    pub certificates: Option<Vec<CertificateStatus>>,
    /// The result of the last check of the data port's TLS. `None` if it failed, and for every shard but the first.
    pub tls: Option<TlsOutcome>,
    /// The issuers in the members' Secret. `None` before its first check, and for every shard but the first.
    pub auth: Option<AuthOutcome>,
    pub settings_error: Option<Error>,
    /// The objects that differ from the spec while the cluster is paused.
    pub drifted: Vec<String>,
    pub blockers: Vec<PodBlocker>,
    /// The pods that have responded to this operator process, now or earlier.
    pub reached: Vec<String>,
    /// The pods with a persistent clock skew.
    pub skewed: Vec<String>,
    /// Duration of the current run of failed reconciles. Expected waits do not count.
    pub failing_for: Duration,
    /// Whether the group was formed recently.
    pub is_just_formed: bool,
    /// Duration of the current period without an observed leader and quorum.
    pub unavailable_for: Duration,
}

/// The state of TLS on the data port.
#[derive(Clone, Debug)]
pub struct TlsOutcome {
    pub status: Option<TlsStatus>,
    /// The reason and the message for Degraded. The problem blocks no other step.
    pub problem: Option<(Reason, String)>,
}

/// The state of the token issuers.
#[derive(Clone, Debug)]
pub struct AuthOutcome {
    pub status: AuthStatus,
    /// Whether an error of the issuer `kubernetes` affects a Tenant.
    pub needs_kubernetes: bool,
    /// The pods that have not loaded the current access files.
    pub stale_pods: Vec<String>,
}

impl Outcome {
    /// The outcome of a reconcile that failed before it applied anything.
    pub fn failed(error: Error) -> Self {
        Outcome {
            error: Some(error),
            ..Outcome::default()
        }
    }
}
