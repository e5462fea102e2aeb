//! Finds the tenants that a restore replaces, and counts their keys.

use futures::{StreamExt, stream};
use kube::{ResourceExt, api::ListParams};
use kvfleet_crds::{KvCluster, Tenant, cluster::Naming, restore::RestoredTenant};

use crate::{
    connect::{Kubernetes, Scope, TenantConnection, cluster_of},
    context::Context,
    error::{Error, ErrorKind, Result},
    operations::cluster::label,
    output::{alternatives, count, table},
};

/// Each exact count opens a port-forward.
const CONCURRENT_COUNTS: usize = 8;
const MAX_EXACT_COUNTS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyCount {
    Exact(u64),
    /// From the Tenant's status, which counts in steps of 1% of the quota.
    Approximate(u64),
    Unknown,
}

struct Target {
    /// The name in the backup.
    source: String,
    name: String,
    /// The Tenant as `namespace/name`, if the caller can see one.
    object: Option<String>,
    keys: KeyCount,
}

pub(super) struct Targets {
    listed: Vec<Target>,
    /// With `--all`, the number of the cluster's tenants for which the caller sees no Tenant.
    unlisted: Option<usize>,
}

/// Returns a Tenant's name in URLs and backups.
pub(super) fn tenant_name(tenant: &Tenant) -> String {
    let reported = tenant.status.as_ref().and_then(|status| status.tenant_name.clone());
    reported.unwrap_or_else(|| Naming::Global.tenant_name(tenant))
}

impl Targets {
    /// Without `selection`, the targets are all tenants. `selected` is the Tenant of `-t`.
    pub(super) async fn find(
        context: &Context,
        cluster: &KvCluster,
        selection: Option<&[RestoredTenant]>,
        selected: Option<Tenant>,
    ) -> Result<Self> {
        let kubernetes = context.kubernetes().await?;
        let (tenants, is_complete) = placed_tenants(kubernetes, cluster, selected).await?;

        let mut pairs = Vec::new();
        for RestoredTenant { name, into } in selection.unwrap_or_default() {
            let target = into.as_ref().unwrap_or(name);
            let tenant = tenants.iter().find(|tenant| tenant_name(tenant) == *target);
            if tenant.is_none() && is_complete {
                let label = label(cluster);
                let existing = alternatives(target, tenants.iter().map(tenant_name));
                if into.is_some() {
                    return Err(Error::not_found(format!(
                        "--into {target}: {label} has no tenant of that name in its URLs ({existing}); for a new one, create the Tenant first"
                    )));
                }
                context.output.note(format_args!(
                    "warning: {label} has no tenant {target:?} ({existing}); it is created if the backup has it"
                ));
            }
            pairs.push((name.clone(), target.clone(), tenant));
        }
        if selection.is_none() {
            pairs.extend(
                tenants
                    .iter()
                    .map(|tenant| (tenant_name(tenant), tenant_name(tenant), Some(tenant))),
            );
        }

        // An exact count needs requests, so only the first targets get one. The others use the count in their status.
        let counted = stream::iter(pairs)
            .enumerate()
            .map(async |(position, (source, name, tenant))| Target {
                source,
                name,
                object: tenant.map(|tenant| format!("{}/{}", tenant.namespace().unwrap_or_default(), tenant.name_any())),
                keys: match tenant {
                    Some(tenant) if position < MAX_EXACT_COUNTS => count_keys(context, kubernetes, tenant).await,
                    Some(tenant) => keys_in_status(tenant),
                    None => KeyCount::Unknown,
                },
            });

        let total = cluster.status.as_ref().and_then(|status| status.tenants).unwrap_or(0) as usize;
        Ok(Targets {
            listed: counted.buffered(CONCURRENT_COUNTS).collect().await,
            unlisted: selection.is_none().then(|| total.saturating_sub(tenants.len())),
        })
    }

    /// Whether every target is known to be empty. Its restore needs no `acknowledgeDataLoss`, and so fails if a record arrives first.
    pub(super) fn are_empty(&self) -> bool {
        self.unlisted.is_none() && self.listed.iter().all(|target| target.keys == KeyCount::Exact(0))
    }

    /// Names the targets for the confirmation.
    pub(super) fn label(&self) -> String {
        match (self.listed.as_slice(), self.unlisted) {
            (_, Some(_)) => "every tenant in the backup".to_owned(),
            ([only], None) => format!("tenant {}", only.name),
            (listed, None) => count(listed.len() as u64, "tenant"),
        }
    }

    pub(super) fn describe(&self) -> String {
        let row = |target: &Target| {
            let keys = match target.keys {
                KeyCount::Exact(keys) => count(keys, "key"),
                KeyCount::Approximate(0) => "few or none (from status)".to_owned(),
                KeyCount::Approximate(keys) => format!("about {} (from status)", count(keys, "key")),
                KeyCount::Unknown => "unknown".to_owned(),
            };
            let object = target.object.clone().unwrap_or_else(|| "none visible".to_owned());
            vec![target.name.clone(), object, keys, target.source.clone()]
        };
        let rows: Vec<_> = self.listed.iter().map(row).collect();
        let unlisted = self.unlisted.filter(|unlisted| *unlisted > 0);
        let unlisted = unlisted.map(|unlisted| format!("and {} for which you see no Tenant\n", count(unlisted as u64, "more tenant")));
        table(&["TENANT", "OBJECT", "LOSES", "GETS THE BACKUP OF"], &rows) + &unlisted.unwrap_or_default()
    }
}

/// Lists the Tenants that hold a name in the cluster, and reports whether the caller may see those of all namespaces.
async fn placed_tenants(kubernetes: &Kubernetes, cluster: &KvCluster, selected: Option<Tenant>) -> Result<(Vec<Tenant>, bool)> {
    let list = async |scope| match kubernetes.list::<Tenant>(scope, ListParams::default()).await {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        listed => listed.map(Some),
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    let everywhere = list(Scope::AllNamespaces).await?;
    let is_complete = everywhere.is_some();
    let mut tenants = match everywhere {
        Some(tenants) => tenants,
        None => list(Scope::Namespace(&namespace)).await?.unwrap_or_default(),
    };
    let selected = selected.filter(|selected| tenants.iter().all(|tenant| tenant.uid() != selected.uid()));
    tenants.extend(selected);
    tenants.retain(|tenant| is_placed(tenant) && cluster_of(tenant) == (namespace.clone(), name.as_str()));
    Ok((tenants, is_complete))
}

/// Whether the Tenant holds its name. One that does not may share it with another team's Tenant.
pub(super) fn is_placed(tenant: &Tenant) -> bool {
    tenant.status.as_ref().is_some_and(|status| status.shard.is_some())
}

/// Asks a member, which needs the permission to connect to the tenant, and otherwise uses the status.
async fn count_keys(context: &Context, kubernetes: &Kubernetes, tenant: &Tenant) -> KeyCount {
    // An endpoint or a token from the environment may belong to another cluster.
    if context.options.is_for_one_tenant() {
        return keys_in_status(tenant);
    }
    let exact = async {
        let connection = TenantConnection::of_tenant(kubernetes, tenant, &context.options).await.ok()?;
        Some(connection.client().await.ok()?.usage().await.ok()?.keys.used)
    };
    let exact = tokio::time::timeout(context.options.request_timeout, Box::pin(exact)).await;
    exact.ok().flatten().map_or_else(|| keys_in_status(tenant), KeyCount::Exact)
}

fn keys_in_status(tenant: &Tenant) -> KeyCount {
    let usage = tenant.status.as_ref().and_then(|status| status.usage.as_ref());
    usage.map_or(KeyCount::Unknown, |usage| KeyCount::Approximate(usage.keys))
}
