//! Observes a Tenant's cluster, the tenant that its members store under the name, and the other Tenants that claim that name.
//!
//! An unreachable cluster is not an error here. It is part of the observation, and status reports it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::ResourceExt;
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{KvCluster, Tenant, conditions::Reason};

use super::{consent::Consent, input::ReconcileInput, members::ShardMembers, passwords};
use crate::{
    error::chain,
    runtime::{
        call_limiter::{CallPermit, CallTarget, PermitResult},
        key::key,
    },
    tenant::{
        apply::route::{self, NameLocation},
        names::{TenantNames, is_own},
        shared::SharedState,
        validate::{NameOwner, password::Passwords, rejection::TenantRejection},
    },
};

pub struct TenantObservation<'a> {
    pub input: &'a ReconcileInput<'a>,
    /// Also `None` for a Tenant without consent and without data in the cluster, so that nothing about the cluster can leak.
    pub cluster: Option<Arc<KvCluster>>,
    pub consent: Consent,
    pub lookup: Lookup,
    /// Other Tenants of the cluster, in allowed namespaces, that claim the same name.
    pub competitors: Vec<Arc<Tenant>>,
    /// Empty unless the members were reached and the spec applies.
    pub passwords: Passwords,
}

/// Result of looking up the tenant name on the members.
pub enum Lookup {
    /// The KvCluster's status rules out a lookup, for this reason. A watch reports when the cluster becomes available.
    Unavailable(String),
    /// The requests to the members failed.
    Unreachable {
        /// The last error.
        cause: String,
        requeue: Duration,
    },
    /// Other Tenants hold all call permits.
    Busy {
        /// Maximum delay until the next reconcile.
        requeue: Duration,
    },
    /// The tenant has left its shard, and no other serves it yet.
    Moving,
    Reached {
        /// The shard that holds the name, or any shard if none does.
        members: ShardMembers,
        /// The tenant stored under the name.
        stored: Option<Box<TenantReport>>,
        /// Released on drop.
        _permit: CallPermit,
    },
}

impl Lookup {
    /// Returns the stored tenant if it belongs to this Tenant.
    pub fn report_for(&self, tenant: &Tenant) -> Option<&TenantReport> {
        self.stored().filter(|stored| is_own(tenant, stored))
    }

    /// Returns the owner of the name according to the members. A Tenant with the same namespace and name owns it regardless of uid, because
    /// a recreated Tenant adopts its data. [`super::succession`] checks that the namespace is still the same.
    pub fn name_owner(&self, names: &TenantNames) -> NameOwner<'_> {
        match (self, self.stored()) {
            (Lookup::Reached { .. }, stored) => name_owner(&names.owner, stored),
            (_, _) => NameOwner::Unknown,
        }
    }

    /// Returns the requeue delay that this result requires, if any.
    pub fn requeue(&self) -> Option<Duration> {
        match self {
            Lookup::Unreachable { requeue, .. } | Lookup::Busy { requeue } => Some(*requeue),
            // A watch reports when the cluster becomes available. The caller turns a move into an error.
            Lookup::Unavailable(_) | Lookup::Moving | Lookup::Reached { .. } => None,
        }
    }

    /// Returns the shard that holds the name.
    pub fn shard(&self) -> Option<u32> {
        match self {
            Lookup::Reached {
                members, stored: Some(_), ..
            } => Some(members.shard()),
            _ => None,
        }
    }

    /// Returns the tenant that is stored under the name, whoever owns it.
    pub fn stored(&self) -> Option<&TenantReport> {
        match self {
            Lookup::Unavailable(_) | Lookup::Unreachable { .. } | Lookup::Busy { .. } | Lookup::Moving => None,
            Lookup::Reached { stored, .. } => stored.as_deref(),
        }
    }
}

fn name_owner<'a>(owner: &str, stored: Option<&'a TenantReport>) -> NameOwner<'a> {
    match stored {
        None => NameOwner::Free,
        Some(stored) if stored.config.owner == owner => NameOwner::Own,
        Some(stored) => NameOwner::Other(&stored.config.owner),
    }
}

pub async fn fetch<'a>(input: &'a ReconcileInput<'a>) -> TenantObservation<'a> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let caches = &shared.context.caches;
    let mut observed = TenantObservation {
        input,
        cluster: input.cluster.clone(),
        consent: input.consent.clone(),
        lookup: Lookup::Unavailable("there is no cluster".to_owned()),
        competitors: Vec::new(),
        passwords: Passwords::new(),
    };
    let Some(cluster) = observed.cluster.clone() else {
        let namespace = &names.cluster.0;
        if !caches.is_watched(namespace) {
            observed.consent = Err(TenantRejection {
                reason: Reason::CLUSTER_NOT_FOUND,
                message: format!(
                    "clusterRef.namespace is {namespace}, which the operator does not watch: add it to the chart's watchNamespaces"
                ),
            });
        }
        return observed;
    };
    // A Tenant without consent must not cause requests to the members or take a call permit from other Tenants.
    if observed.consent.is_err() && !was_placed(shared, tenant, names) {
        observed.cluster = None;
        return observed;
    }
    observed.lookup = look_up(shared, tenant, names, &cluster).await;
    if matches!(observed.lookup, Lookup::Reached { .. }) && observed.consent.is_ok() && tenant.metadata.deletion_timestamp.is_none() {
        observed.passwords = Box::pin(passwords::read(input)).await;
    }
    observed.competitors = caches.tenants_named(&names.cluster, Some(&names.tenant));
    let is_allowed = |other: &Tenant| shared.consents.is_allowed(&cluster, &other.namespace().unwrap_or_default());
    observed
        .competitors
        .retain(|other| other.uid() != tenant.uid() && is_allowed(other));
    observed
}

/// Checks the Tenant's status, and the last resync in case status was never written or was erased.
fn was_placed(shared: &SharedState, tenant: &Tenant, names: &TenantNames) -> bool {
    let stats = shared.stats.get(&names.cluster, tenant.metadata.uid.as_deref());
    stats.is_some() || tenant.status.as_ref().is_some_and(|status| status.shard.is_some())
}

async fn look_up(shared: &SharedState, tenant: &Tenant, names: &TenantNames, cluster: &KvCluster) -> Lookup {
    if let Some(cause) = route::unavailable_reason(cluster, tenant) {
        return Lookup::Unavailable(cause);
    }
    let (own, all) = route::search_targets(cluster, tenant);
    // The Tenant's own shard may hold an outdated copy, which must be neither used nor deleted.
    let is_relocated = shared
        .relocated
        .lock()
        .get(&names.cluster)
        .is_some_and(|relocated| relocated.contains(&names.tenant));
    let mut has_left = false;
    if let Some(own) = own
        && !is_relocated
        && tenant.metadata.deletion_timestamp.is_none()
    {
        match search(shared, tenant, names, cluster, own).await {
            Lookup::Unavailable(_) => {}
            Lookup::Moving => has_left = true,
            lookup => return lookup,
        }
    }
    match search(shared, tenant, names, cluster, all).await {
        // The shard that failed may have no part in the move.
        Lookup::Unreachable { .. } if has_left => Lookup::Moving,
        lookup => lookup,
    }
}

/// Looks up the name under a permit for `target`, so that a failure counts only against the queried shards.
async fn search(shared: &SharedState, tenant: &Tenant, names: &TenantNames, cluster: &KvCluster, target: CallTarget) -> Lookup {
    let limiter = &shared.limiter;
    let permit = match limiter.acquire(&names.cluster, target, key(tenant), Instant::now()) {
        PermitResult::Granted(permit) => permit,
        PermitResult::Wait(requeue) => return Lookup::Busy { requeue },
        PermitResult::Unavailable(cause, requeue) => return Lookup::Unreachable { cause, requeue },
    };
    match route::find_name(&shared.context, cluster, target, tenant).await {
        Ok(NameLocation::Moving) => Lookup::Moving,
        Ok(NameLocation::Unknown(cause)) => Lookup::Unavailable(cause),
        Ok(NameLocation::Shard(members, stored)) => {
            limiter.record_success(&names.cluster, target);
            Lookup::Reached {
                members,
                stored,
                _permit: permit,
            }
        }
        Err(error) => {
            let cause = chain(&error);
            let requeue = limiter.record_failure(&names.cluster, target, &cause, Instant::now());
            Lookup::Unreachable { cause, requeue }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::TenantState;

    use super::*;
    use crate::tenant::fixtures::stored_tenant;

    /// The uid is ignored because the Tenant may have been recreated. The state is ignored because the resync may not have released it yet.
    #[test]
    fn name_owner_follows_the_stored_tenant() {
        for state in [TenantState::Active, TenantState::Released] {
            let stored = TenantReport { state, ..stored_tenant() };
            assert_eq!(name_owner("apps/acme", Some(&stored)), NameOwner::Own);
            assert_eq!(name_owner("apps/y", Some(&stored)), NameOwner::Other("apps/acme"));
        }
        assert_eq!(name_owner("apps/y", None), NameOwner::Free);
    }

    #[test]
    fn members_are_not_queried_until_the_cluster_is_available() {
        let available = |status: &str| {
            format!(
                "{{conditions: [{{type: Available, status: '{status}', reason: R, message: m, lastTransitionTime: '2026-01-01T00:00:00Z'}}]}}"
            )
        };
        for (status, expected) in [
            ("{}".to_owned(), false),
            ("{conditions: []}".to_owned(), false),
            (available("False"), false),
            (available("Unknown"), false),
            (available("True"), true),
        ] {
            let cluster: KvCluster = serde_yaml::from_str(&format!(
                "{{apiVersion: kvfleet.dev/v1alpha1, kind: KvCluster, metadata: {{name: prod}}, spec: {{storage: {{size: 1Gi}}}}, status: {status}}}"
            ))
            .unwrap();
            assert_eq!(route::availability(&cluster, 0).is_ok(), expected, "{status}");
        }
    }
}
