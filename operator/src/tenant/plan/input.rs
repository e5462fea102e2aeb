//! The part of the observation that the plan reads. It holds no client, so the plan cannot do I/O.

use k8s_openapi::jiff::Timestamp;
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{KvCluster, Tenant};

use crate::floor;
use crate::tenant::names::is_own;
use crate::tenant::observe::{
    consent::Consent,
    fetch::{Lookup, TenantObservation},
};
use crate::tenant::validate::password::Passwords;

pub struct PlanInput<'a> {
    pub tenant: &'a Tenant,
    pub cluster: Option<&'a KvCluster>,
    pub consent: &'a Consent,
    pub members: Members<'a>,
    pub passwords: &'a Passwords,
    pub now: Timestamp,
}

/// A [`Lookup`] without its connection to the members.
#[derive(Clone, Copy)]
pub enum Members<'a> {
    Unavailable(&'a str),
    Unreachable(&'a str),
    Busy,
    Moving,
    /// Holds the tenant that is stored under the name. It may belong to an earlier Tenant.
    Reached(Option<&'a TenantReport>),
}

impl<'a> PlanInput<'a> {
    pub fn of(observed: &'a TenantObservation<'_>) -> Self {
        PlanInput {
            tenant: &observed.input.tenant,
            cluster: observed.cluster.as_deref(),
            consent: &observed.consent,
            members: match &observed.lookup {
                Lookup::Unavailable(cause) => Members::Unavailable(cause),
                Lookup::Unreachable { cause, .. } => Members::Unreachable(cause),
                Lookup::Busy { .. } => Members::Busy,
                Lookup::Moving => Members::Moving,
                Lookup::Reached { stored, .. } => Members::Reached(stored.as_deref()),
            },
            passwords: &observed.passwords,
            now: Timestamp::now(),
        }
    }

    /// Returns the tenant that is stored under the name, whoever owns it.
    pub fn stored(&self) -> Option<&'a TenantReport> {
        match self.members {
            Members::Reached(stored) => stored,
            _ => None,
        }
    }

    /// Returns the stored tenant if it belongs to this Tenant.
    pub fn own(&self) -> Option<&'a TenantReport> {
        self.stored().filter(|stored| is_own(self.tenant, stored))
    }

    /// Returns the cluster and this Tenant's stored tenant, unless the cluster is paused, below the floor or being deleted.
    pub fn writable(&self) -> Option<(&'a KvCluster, &'a TenantReport)> {
        let accepts_writes = |cluster: &&KvCluster| {
            !cluster.spec.maintenance.paused && !floor::is_below(cluster) && cluster.metadata.deletion_timestamp.is_none()
        };
        self.cluster.filter(accepts_writes).zip(self.own())
    }
}
