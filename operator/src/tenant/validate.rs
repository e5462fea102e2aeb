//! Validates a Tenant against its cluster and the other Tenants that claim the same name.
//!
//! The result is a [`ValidatedTenant`] for the plan, or a [`TenantRejection`]. Only the cluster's log can finally decide whether
//! a name is free.

pub mod acceptance;
pub mod grants;
pub mod password;
pub mod rejection;
pub mod resolve;

use std::sync::Arc;

use kube::ResourceExt;
use kvfleet_crds::{KvCluster, Tenant, conditions::Reason, names::adoption_annotation};

use super::{
    names::{TenantNames, owner},
    retained::full_namespaces,
};
use rejection::TenantRejection;
use resolve::{Resolution, Settings, resolve};

/// A Tenant that may be placed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedTenant {
    /// `<namespace>/<name>` of the Tenant.
    pub owner: String,
    pub uid: String,
    pub generation: u64,
    pub cluster_generation: u64,
    pub settings: Settings,
}

/// The owner of a tenant name, according to the cluster's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameOwner<'a> {
    /// The members could not be queried.
    Unknown,
    /// The log has no tenant of this name.
    Free,
    /// This Tenant, or a predecessor with the same namespace and name whose data it adopts.
    Own,
    /// Another Tenant, possibly deleted, as `<namespace>/<name>`.
    Other(&'a str),
    /// A Tenant of the same name, in a deleted namespace that had the name of this Tenant's.
    EarlierNamespace,
}

/// Decides whether the cluster accepts the tenant. `competitors` are its other Tenants that claim the same name. They matter only while the
/// name is free, because a stored owner is final.
///
/// # Errors
/// A [`TenantRejection`]: [`Reason::CLUSTER_NOT_FOUND`], [`Reason::CLUSTER_DELETED`], [`Reason::EXCEEDS_CEILING`],
/// [`Reason::TENANT_NAME_TAKEN`], [`Reason::INVALID_SPEC`].
pub fn validate(
    tenant: &Tenant,
    names: &TenantNames,
    cluster: Option<&KvCluster>,
    competitors: &[Arc<Tenant>],
    name_owner: NameOwner<'_>,
) -> Result<ValidatedTenant, TenantRejection> {
    let (namespace, cluster_name) = &names.cluster;
    let Some(cluster) = cluster else {
        return Err(TenantRejection {
            reason: Reason::CLUSTER_NOT_FOUND,
            message: format!(
                "there is no KvCluster {cluster_name} in namespace {namespace}: create it, and this Tenant is reconciled automatically; \
                 clusterRef cannot change"
            ),
        });
    };
    if cluster.metadata.deletion_timestamp.is_some() {
        return Err(TenantRejection {
            reason: Reason::CLUSTER_DELETED,
            message: format!("the KvCluster {cluster_name} is being deleted"),
        });
    }
    let settings = resolve(&tenant.spec, &names.tenant, cluster)?.accept()?;
    if let Some(message) = name_conflict(tenant, &names.tenant, cluster, competitors, name_owner) {
        return Err(TenantRejection {
            reason: Reason::TENANT_NAME_TAKEN,
            message,
        });
    }
    if name_owner == NameOwner::Free && full_namespaces(cluster).contains(&names.namespace) {
        return Err(TenantRejection {
            reason: Reason::EXCEEDS_CEILING,
            message: "the retained data of this namespace's deleted Tenants exceeds tenancy.ceilings.quota.storage: adopt it with Tenants \
                      of the same names, or ask the team that runs the cluster to purge what you no longer need"
                .to_owned(),
        });
    }
    Ok(with_settings(tenant, cluster, settings))
}

pub fn with_settings(tenant: &Tenant, cluster: &KvCluster, settings: Settings) -> ValidatedTenant {
    let generation = |number: Option<i64>| number.and_then(|number| u64::try_from(number).ok()).unwrap_or_default();
    ValidatedTenant {
        owner: owner(tenant),
        uid: tenant.uid().unwrap_or_default(),
        generation: generation(tenant.metadata.generation),
        cluster_generation: generation(cluster.metadata.generation),
        settings,
    }
}

/// Returns a rejection message if another Tenant owns the name or has priority.
fn name_conflict(
    tenant: &Tenant,
    name: &str,
    cluster: &KvCluster,
    competitors: &[Arc<Tenant>],
    name_owner: NameOwner<'_>,
) -> Option<String> {
    match name_owner {
        NameOwner::Unknown | NameOwner::Own => None,
        NameOwner::Other(other) => Some(format!(
            "the cluster holds the tenant name {name}, and its data, for {}: choose another tenantName in a new Tenant, or ask the owner of that data to release the name",
            describe(other, tenant)
        )),
        NameOwner::EarlierNamespace => Some(format!(
            "the cluster holds the tenant name {name}, and its data, for an earlier namespace of this name: choose another tenantName in \
             a new Tenant. If the data is yours, ask the team that runs the cluster for: kubectl annotate --overwrite -n {} kvcluster {} {}={}",
            cluster.namespace().unwrap_or_default(),
            cluster.name_any(),
            adoption_annotation(name),
            tenant.uid().unwrap_or_default()
        )),
        NameOwner::Free => {
            let first = competitors
                .iter()
                .find(|competitor| has_priority(competitor, tenant, name, cluster))?;
            Some(format!(
                "{} also claims the tenant name {name}, and is older: choose another tenantName in a new Tenant",
                describe(&owner(first), tenant)
            ))
        }
    }
}

/// Describes the owner of a name without revealing Tenants of other namespaces.
fn describe(owner: &str, reader: &Tenant) -> String {
    if owner.split('/').next() == reader.metadata.namespace.as_deref() {
        format!("the Tenant {owner}")
    } else {
        "a Tenant of another namespace".to_owned()
    }
}

/// The older Tenant has priority, then the one with the smaller uid. A Tenant that the cluster would reject blocks no other.
fn has_priority(competitor: &Tenant, tenant: &Tenant, name: &str, cluster: &KvCluster) -> bool {
    let age = |tenant: &Tenant| (tenant.creation_timestamp(), tenant.uid());
    competitor.metadata.deletion_timestamp.is_none()
        && age(competitor) < age(tenant)
        && resolve(&competitor.spec, name, cluster).and_then(Resolution::accept).is_ok()
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::Access;

    use super::*;
    use crate::tenant::fixtures;

    fn tenant(name: &str, uid: &str, created: &str, spec: &str) -> Tenant {
        let metadata = format!("name: {name}, uid: {uid}, generation: 3, creationTimestamp: '{created}'");
        fixtures::tenant(&metadata, spec)
    }

    fn cluster(metadata: &str, spec: &str) -> KvCluster {
        serde_yaml::from_str(&format!(
            "{{apiVersion: kvfleet.dev/v1alpha1, kind: KvCluster, metadata: {{name: prod, namespace: apps, generation: 5, {metadata}}}, \
             spec: {{storage: {{size: 1Gi}}, {spec}}}}}"
        ))
        .unwrap()
    }

    fn verdict(
        tenant: &Tenant,
        cluster: Option<&KvCluster>,
        competitors: &[Arc<Tenant>],
        name_owner: NameOwner<'_>,
    ) -> Result<ValidatedTenant, TenantRejection> {
        validate(tenant, &TenantNames::of(tenant, cluster), cluster, competitors, name_owner)
    }

    const EARLY: &str = "2026-01-01T00:00:00Z";
    const LATE: &str = "2026-01-02T00:00:00Z";

    #[test]
    fn validated_tenant_has_both_generations() {
        let validated = verdict(&tenant("acme", "u1", EARLY, ""), Some(&cluster("", "")), &[], NameOwner::Free).unwrap();
        assert_eq!(
            validated,
            ValidatedTenant {
                owner: "apps/acme".to_owned(),
                uid: "u1".to_owned(),
                generation: 3,
                cluster_generation: 5,
                settings: Settings::default(),
            }
        );
    }

    #[test]
    fn retained_data_above_the_ceiling_blocks_only_new_tenants_of_its_namespace() {
        let retained = |owner| format!("{{name: n, owner: {owner}, shard: 0, storage: 1Gi, since: '{EARLY}', id: i}}");
        let status = format!("retainedTenants: [{}]", ["apps/a", "apps/b", "shop/a"].map(retained).join(", "));
        for (namespace, naming, ceiling, name_owner, is_rejected) in [
            ("storage", "Namespaced", "2047Mi", NameOwner::Free, true),
            ("storage", "Namespaced", "2Gi", NameOwner::Free, false),
            ("storage", "Namespaced", "2047Mi", NameOwner::Own, false),
            ("storage", "Global", "2047Mi", NameOwner::Free, false),
            ("apps", "Namespaced", "2047Mi", NameOwner::Free, false),
        ] {
            let tenancy = format!("tenancy: {{naming: {naming}, ceilings: {{quota: {{storage: {ceiling}}}}}}}");
            let mut cluster = cluster("", &tenancy);
            cluster.metadata.namespace = Some(namespace.to_owned());
            cluster.status = serde_yaml::from_str(&status).unwrap();
            let result = verdict(&tenant("acme", "u1", EARLY, ""), Some(&cluster), &[], name_owner);
            assert_eq!(result.is_err(), is_rejected, "{namespace} {tenancy} {name_owner:?}");
        }
    }

    #[test]
    fn missing_or_deleting_cluster_rejects_the_tenant() {
        let acme = tenant("acme", "u1", EARLY, "");
        let deleting = cluster("deletionTimestamp: '2026-01-03T00:00:00Z'", "");
        for (cluster, reason) in [(None, Reason::CLUSTER_NOT_FOUND), (Some(&deleting), Reason::CLUSTER_DELETED)] {
            assert_eq!(verdict(&acme, cluster, &[], NameOwner::Own).unwrap_err().reason, reason);
        }
    }

    #[test]
    fn older_tenant_wins_a_free_name_then_the_smaller_uid() {
        let cluster = cluster("", "tenancy: {ceilings: {quota: {keys: 10}, weight: 10}}");
        let mine = tenant("mine", "u2", LATE, "tenantName: acme");
        for (competitor, first) in [
            (tenant("other", "u3", EARLY, "tenantName: acme"), true),
            (tenant("other", "u1", LATE, "tenantName: acme"), true),
            (tenant("other", "u3", LATE, "tenantName: acme"), false),
            // The cluster would reject these, so they must not block the name.
            (tenant("other", "u1", EARLY, "tenantName: acme, quota: {keys: 11}"), false),
            (tenant("other", "u1", EARLY, "tenantName: acme, weight: 11"), false),
        ] {
            let competitors = [Arc::new(competitor)];
            let result = verdict(&mine, Some(&cluster), &competitors, NameOwner::Free);
            match result {
                Err(rejection) => {
                    assert!(first, "{rejection:?}");
                    assert_eq!(rejection.reason, Reason::TENANT_NAME_TAKEN);
                    assert!(rejection.message.contains("apps/other"), "{}", rejection.message);
                }
                Ok(_) => assert!(!first, "{:?}", competitors[0].metadata),
            }
            for name_owner in [NameOwner::Own, NameOwner::Unknown] {
                assert!(verdict(&mine, Some(&cluster), &competitors, name_owner).is_ok(), "{name_owner:?}");
            }
        }
    }

    #[test]
    fn a_tenant_of_another_namespace_is_not_named() {
        let rejection = verdict(
            &tenant("x", "u1", LATE, ""),
            Some(&cluster("", "")),
            &[],
            NameOwner::Other("merger/x"),
        )
        .unwrap_err();
        assert_eq!(rejection.reason, Reason::TENANT_NAME_TAKEN);
        assert!(!rejection.message.contains("merger"), "{}", rejection.message);
    }

    /// `x` was deleted with its data retained, and `y` waits for its name. `x` is then recreated, so it is the younger of the two.
    #[test]
    fn stored_owner_wins_over_an_older_tenant() {
        let cluster = cluster("", "");
        let x = tenant("x", "u3", LATE, "");
        let y = tenant("y", "u2", EARLY, "tenantName: x");
        assert!(verdict(&x, Some(&cluster), &[Arc::new(y.clone())], NameOwner::Own).is_ok());
        let rejection = verdict(&y, Some(&cluster), &[Arc::new(x)], NameOwner::Other("apps/x")).unwrap_err();
        assert_eq!(rejection.reason, Reason::TENANT_NAME_TAKEN);
        assert!(rejection.message.contains("apps/x"), "{}", rejection.message);
    }

    #[test]
    fn read_only_cluster_caps_access_and_lifts_no_suspension() {
        let cluster = cluster("", "maintenance: {readOnly: true}");
        for (spec, expected) in [("", Access::ReadOnly), ("access: Suspended", Access::Suspended)] {
            let validated = verdict(&tenant("acme", "u1", EARLY, spec), Some(&cluster), &[], NameOwner::Own).unwrap();
            assert_eq!(validated.settings.limits.access, expected);
        }
    }
}
