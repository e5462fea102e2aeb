//! The result of the apply step, from which status is built.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    Tenant,
    conditions::Reason,
    tenant::{CredentialsStatus, GrantState, GrantStatus, LimitStatus},
};

use crate::{
    error::{Error, chain},
    tenant::{
        names::TenantNames,
        validate::{acceptance::Acceptance, password::Passwords},
    },
};

#[derive(Debug)]
pub struct ApplyOutcome {
    pub report: StatusReport,
    /// Whether a quota was just lowered below the current usage.
    pub over_quota: bool,
    /// The error that stopped a step.
    pub failure: Option<Error>,
}

/// The inputs of a Tenant's status.
#[derive(Clone, Debug)]
pub struct StatusReport {
    pub acceptance: Acceptance,
    /// The stored tenant that belongs to this Tenant, possibly of an earlier generation.
    pub stored: Option<Box<TenantReport>>,
    /// `None` if this reconcile could not read the stored limits.
    pub limits: Option<Vec<LimitStatus>>,
    /// The shard that holds `stored`.
    pub shard: u32,
    /// Whether `stored` is the current generation, and which members do not enforce it yet.
    pub progress: ConfigProgress,
    pub credentials: CredentialsState,
    /// The token that this reconcile found in the Secret or wrote to it.
    pub token: Option<CredentialsStatus>,
    /// `None` if this reconcile could not compare the grants with the stored ones.
    pub grants: Option<GrantsReport>,
    /// The tenant's URL, if this reconcile has seen its cluster.
    pub endpoint: Option<String>,
    /// The hash of the TLS settings in the Secrets.
    pub tls_hash: Option<String>,
    /// Requeue delay for pending work that the conditions do not show.
    pub requeue: Option<Duration>,
    /// Time until the next grant expires.
    pub next_expiry: Option<Duration>,
}

impl StatusReport {
    pub fn grants_problem(&self) -> Option<&(Reason, String)> {
        self.grants.as_ref()?.problem.as_ref()
    }

    pub fn has_pending_grant(&self) -> bool {
        let mut statuses = self.grants.iter().flat_map(|grants| &grants.statuses);
        statuses.any(|status| status.state == GrantState::Pending)
    }
}

#[derive(Clone, Debug, Default)]
pub struct GrantsReport {
    pub statuses: Vec<GrantStatus>,
    /// The reason and the message of the first problem.
    pub problem: Option<(Reason, String)>,
}

/// Result of reading and applying the Secrets of the grants.
#[derive(Debug, Default)]
pub struct GrantSecrets {
    /// The name and the state of each Secret, by grant.
    pub states: BTreeMap<String, (String, CredentialsState)>,
    /// The error that prevented the deletion of an obsolete Secret.
    pub removal_error: Option<String>,
    pub passwords: Passwords,
}

/// Progress of the Tenant's current generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigProgress {
    /// Enforced by every member.
    Enforced,
    /// Committed, but not yet enforced by these members.
    Lagging(Vec<String>),
    /// Not in the log.
    NotStored,
}

/// State of a credentials Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialsState {
    /// The Secret is up to date.
    Written,
    /// The Secret is not written yet, for this reason.
    Pending(String),
    /// A Secret of this name belongs to another owner.
    NotOwned(String),
    /// The write failed with this error.
    Failed(String),
}

impl ApplyOutcome {
    /// Returns the outcome for a Tenant whose current generation is not stored.
    pub fn new(acceptance: Acceptance, stored: Option<Box<TenantReport>>, tenant: &Tenant, names: &TenantNames) -> Self {
        ApplyOutcome {
            report: StatusReport {
                acceptance,
                stored,
                limits: None,
                shard: 0,
                progress: ConfigProgress::NotStored,
                credentials: previous_credentials(tenant, names),
                token: None,
                grants: None,
                endpoint: None,
                tls_hash: tenant.status.as_ref().and_then(|status| status.tls_hash.clone()),
                requeue: None,
                next_expiry: None,
            },
            over_quota: false,
            failure: None,
        }
    }

    /// Returns the outcome for an error that prevented placement.
    pub fn failed(error: Error, tenant: &Tenant, names: &TenantNames) -> Self {
        let mut outcome = ApplyOutcome::new(Acceptance::Failed(chain(&error)), None, tenant, names);
        outcome.failure = Some(error);
        outcome
    }

    /// Sets the requeue delay, unless there already is one.
    pub fn or_requeue(mut self, delay: Duration) -> Self {
        self.report.requeue.get_or_insert(delay);
        self
    }
}

/// Derives the Secret's state from the previous status. While the cluster is unavailable, a written Secret is assumed to be still correct.
fn previous_credentials(tenant: &Tenant, names: &TenantNames) -> CredentialsState {
    let written = tenant.status.as_ref().and_then(|status| status.credentials_secret.as_ref());
    if written == Some(&names.secret) {
        CredentialsState::Written
    } else {
        CredentialsState::Pending("the Secret is written once the cluster has accepted the tenant".to_owned())
    }
}
