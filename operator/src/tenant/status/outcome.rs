//! What came of one look at a Tenant, for status to tell.
//!
//! In: the steps. Out: an [`ApplyOutcome`]. Absent: the words for people.

use std::time::Duration;

use kvfleet_api::tenant as placed;
use kvfleet_crds::{Tenant, tenant::CredentialsStatus};

use crate::{
    error::{Error, chain},
    tenant::{names::TenantNames, validate::rejection::TenantRejection},
};

/// What came of the steps before status.
#[derive(Debug)]
pub struct ApplyOutcome {
    /// What status tells.
    pub report: StatusReport,
    /// Whether a quota was just set below what is in use.
    pub over_quota: bool,
    /// Whether a rotation is due that the members cannot carry out.
    pub is_rotation_postponed: bool,
    /// What stopped a step.
    pub failure: Option<Error>,
}

/// What status tells.
#[derive(Clone, Debug)]
pub struct StatusReport {
    /// Whether the cluster takes the tenant.
    pub acceptance: Acceptance,
    /// The tenant as the log has it for this very Tenant, perhaps with an earlier generation.
    pub stored: Option<Box<placed::TenantStatus>>,
    /// The shard whose log that is.
    pub shard: u32,
    /// Whether `placed` is this generation, and which members do not enforce it yet.
    pub progress: ConfigProgress,
    /// How the Secret stands.
    pub credentials: CredentialsState,
    /// The token that this look found in the Secret, or wrote there.
    pub token: Option<CredentialsStatus>,
    /// When a step wants another look, for work that the conditions do not show.
    pub requeue: Option<Duration>,
}

/// Whether the cluster takes the tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Acceptance {
    /// It does.
    Accepted,
    /// It does not.
    Rejected(TenantRejection),
    /// It cannot be asked, and why.
    Unknown(String),
    /// It is paused: nothing is asked of it.
    Paused,
    /// The cluster's members are stopped on purpose.
    Hibernated,
    /// It may, but something stopped the way there, and what.
    Failed(String),
}

/// How far this generation has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigProgress {
    /// It is in force on every member.
    Enforced,
    /// It is in the log; these members do not enforce it yet.
    Lagging(Vec<String>),
    /// It is not in the log, or cannot be.
    NotStored,
}

/// How the Secret stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialsState {
    /// As it should be.
    Written,
    /// It holds a valid token, which is overdue for rotation.
    Overdue,
    /// Not there yet, and why.
    Pending(String),
    /// A Secret of this name belongs to another owner.
    NotOwned(String),
    /// It could not be written, and why.
    Failed(String),
}

impl ApplyOutcome {
    /// Of a Tenant that is not placed, or not in its present generation.
    pub fn new(acceptance: Acceptance, stored: Option<Box<placed::TenantStatus>>, tenant: &Tenant, names: &TenantNames) -> Self {
        ApplyOutcome {
            report: StatusReport {
                acceptance,
                stored,
                shard: 0,
                progress: ConfigProgress::NotStored,
                credentials: previous_credentials(tenant, names),
                token: None,
                requeue: None,
            },
            is_rotation_postponed: false,
            over_quota: false,
            failure: None,
        }
    }

    /// Something stopped the way into the cluster's log.
    pub fn failed(error: Error, tenant: &Tenant, names: &TenantNames) -> Self {
        let mut outcome = ApplyOutcome::new(Acceptance::Failed(chain(&error)), None, tenant, names);
        outcome.failure = Some(error);
        outcome
    }
}

/// Nothing is known of the Secret while the cluster cannot be asked: what was written is still what it should be.
fn previous_credentials(tenant: &Tenant, names: &TenantNames) -> CredentialsState {
    let written = tenant.status.as_ref().and_then(|status| status.credentials_secret.as_ref());
    if written == Some(&names.secret) {
        CredentialsState::Written
    } else {
        CredentialsState::Pending("the Secret is written once the cluster has taken the tenant".to_owned())
    }
}
