//! What a reconciliation has to know: the cluster, what its members hold under the tenant's name, and which other Tenants want that name.
//!
//! In: a [`Basis`]. Out: [`Fetched`]. A cluster that cannot be asked is a finding, not a failure: status says so. Absent: any judgement.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::ResourceExt;
use kvfleet_api::tenant::TenantStatus;
use kvfleet_crds::{KvCluster, Tenant, conditions::Reason};

use super::{basis::Basis, consent::Consent, members::Members};
use crate::{
    error::chain,
    runtime::{
        key::key,
        turns::{Asked, Pass, Turn},
    },
    tenant::{
        apply::route::{self, Found},
        names::{Names, is_own},
        shared::Shared,
        validate::{Recorded, rejection::Rejection},
    },
};

pub struct Fetched<'a> {
    pub basis: &'a Basis<'a>,
    /// None also for a Tenant that has no consent and no data there: what is not fetched cannot leak.
    pub cluster: Option<Arc<KvCluster>>,
    pub consent: Consent,
    pub group: Group,
    /// Other Tenants of the cluster with the same name, of allowed namespaces.
    pub rivals: Vec<Arc<Tenant>>,
}

/// The members of the cluster, as far as they can be asked.
pub enum Group {
    /// The KvCluster says that it is not available, and why; no member was asked. That it is available again is watched.
    Unavailable(String),
    /// They were asked in vain.
    Unreachable {
        /// What they said last.
        why: String,
        /// When they are asked again.
        again: Duration,
    },
    /// Other Tenants ask them at the moment.
    Busy {
        /// When to look again at the latest.
        again: Duration,
    },
    /// They answer.
    Reached {
        /// Whom to ask: the shard that holds the name, if one does.
        members: Members,
        /// What they hold under the tenant's name.
        stored: Option<Box<TenantStatus>>,
        /// The turn, which lasts as long as this is held.
        _pass: Pass,
    },
}

impl Group {
    /// What the members hold for this very Tenant.
    pub fn stored_for(&self, tenant: &Tenant) -> Option<&TenantStatus> {
        self.stored().filter(|stored| is_own(tenant, stored))
    }

    /// Whose name it is, by what the members hold. A Tenant of the same namespace and name has it whatever its uid: it was deleted and made
    /// again, and takes its data up.
    pub fn recorded(&self, names: &Names) -> Recorded<'_> {
        match (self, self.stored()) {
            (Group::Reached { .. }, stored) => recorded(&names.owner, stored),
            (_, _) => Recorded::Unknown,
        }
    }

    /// When to look again because of what was found here; none where the rest decides.
    pub fn again(&self) -> Option<Duration> {
        match self {
            Group::Unreachable { again, .. } | Group::Busy { again } => Some(*again),
            // That the cluster is available again is watched.
            Group::Unavailable(_) | Group::Reached { .. } => None,
        }
    }

    /// The shard that holds the name.
    pub fn shard(&self) -> Option<u32> {
        match self {
            Group::Reached {
                members, stored: Some(_), ..
            } => Some(members.shard()),
            _ => None,
        }
    }

    pub fn stored(&self) -> Option<&TenantStatus> {
        match self {
            Group::Unavailable(_) | Group::Unreachable { .. } | Group::Busy { .. } => None,
            Group::Reached { stored, .. } => stored.as_deref(),
        }
    }
}

fn recorded<'a>(owner: &str, stored: Option<&'a TenantStatus>) -> Recorded<'a> {
    match stored {
        None => Recorded::Free,
        Some(stored) if stored.config.owner == owner => Recorded::Own,
        Some(stored) => Recorded::Of(&stored.config.owner),
    }
}

pub async fn fetch<'a>(basis: &'a Basis<'a>) -> Fetched<'a> {
    let Basis { shared, tenant, names, .. } = basis;
    let caches = &shared.context.caches;
    let mut fetched = Fetched {
        basis,
        cluster: basis.cluster.clone(),
        consent: basis.consent.clone(),
        group: Group::Unavailable("there is no cluster".to_owned()),
        rivals: Vec::new(),
    };
    let Some(cluster) = fetched.cluster.clone() else {
        let namespace = &names.cluster.0;
        if !caches.watches(namespace) {
            fetched.consent = Err(Rejection {
                reason: Reason::CLUSTER_NOT_FOUND,
                message: format!(
                    "clusterRef.namespace is {namespace}, where the operator does not work: add it to the chart's watchNamespaces"
                ),
            });
        }
        return fetched;
    };
    // A stranger costs the members no request and the cluster's Tenants no turn.
    if fetched.consent.is_err() && !was_placed(shared, tenant, names) {
        fetched.cluster = None;
        return fetched;
    }
    fetched.group = reach(shared, tenant, names, &cluster).await;
    fetched.rivals = caches.tenants_named(&names.cluster, Some(&names.tenant));
    let is_allowed = |other: &Tenant| shared.consents.is_given(&cluster, &other.namespace().unwrap_or_default());
    fetched.rivals.retain(|other| other.uid() != tenant.uid() && is_allowed(other));
    fetched
}

/// Status says so; or, where that was never written or was erased, the last survey.
fn was_placed(shared: &Shared, tenant: &Tenant, names: &Names) -> bool {
    let surveyed = shared.figures.get(&names.cluster, tenant.metadata.uid.as_deref());
    surveyed.is_some() || tenant.status.as_ref().is_some_and(|status| status.shard.is_some())
}

async fn reach(shared: &Shared, tenant: &Tenant, names: &Names, cluster: &KvCluster) -> Group {
    if let Some(why) = route::obstacle(cluster, tenant) {
        return Group::Unavailable(why);
    }
    let (own, all) = route::searches(cluster, tenant);
    if let Some(own) = own {
        match search(shared, tenant, names, cluster, own).await {
            Group::Unavailable(_) => {}
            group => return group,
        }
    }
    search(shared, tenant, names, cluster, all).await
}

/// In a turn of its own, so that a failure counts against those that were asked and no others.
async fn search(shared: &Shared, tenant: &Tenant, names: &Names, cluster: &KvCluster, asked: Asked) -> Group {
    let turns = &shared.turns;
    let pass = match turns.take(&names.cluster, asked, key(tenant), Instant::now()) {
        Turn::Taken(pass) => pass,
        Turn::Waits(again) => return Group::Busy { again },
        Turn::Closed(why, again) => return Group::Unreachable { why, again },
    };
    match route::find_name(&shared.context, cluster, asked, &names.tenant).await {
        Ok(Found::Unknown(why)) => Group::Unavailable(why),
        Ok(Found::At(members, stored)) => {
            turns.answered(&names.cluster, asked);
            Group::Reached {
                members,
                stored,
                _pass: pass,
            }
        }
        Err(error) => {
            let why = chain(&error);
            let again = turns.asked_in_vain(&names.cluster, asked, &why, Instant::now());
            Group::Unreachable { why, again }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::TenantState;

    use super::*;
    use crate::tenant::fixtures::placed;

    /// Whatever its uid: it was deleted and made again. Released or not: the survey may not have come by yet.
    #[test]
    fn what_the_log_holds_is_recorded() {
        for state in [TenantState::Active, TenantState::Released] {
            let stored = TenantStatus { state, ..placed() };
            assert_eq!(recorded("apps/acme", Some(&stored)), Recorded::Own);
            assert_eq!(recorded("apps/y", Some(&stored)), Recorded::Of("apps/acme"));
        }
        assert_eq!(recorded("apps/y", None), Recorded::Free);
    }

    #[test]
    fn no_member_is_asked_before_the_cluster_is_available() {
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
