//! Finds the tenant and the cluster of a move.

use kube::ResourceExt;
use kvfleet_crds::{KvCluster, Tenant};

use crate::{
    connect::Kubernetes,
    context::Context,
    error::{Error, ErrorKind, Result},
    fleet::related::{self, TenantSummary},
    operations::cluster::{self, label},
    output,
};

pub(super) struct Selected {
    pub cluster: KvCluster,
    /// Only its name is set if a pin has no Tenant.
    pub tenant: TenantSummary,
}

/// Selects the tenant with the name `typed` in URLs, or that of `-t`. `pin` is `None` to remove a pin, which needs no Tenant.
pub(super) async fn find(context: &Context, typed: Option<&str>, cluster: Option<&str>, pin: Option<u32>) -> Result<Selected> {
    if typed.is_some() == context.options.tenant.is_some() {
        return Err(Error::usage("choose the tenant with exactly one of the argument TENANT and -t"));
    }
    let kubernetes = context.kubernetes().await?;
    let name = typed.unwrap_or_default().trim();
    let object = match (typed, cluster) {
        (Some(_), None) => tenant_of_same_name(kubernetes, name).await?,
        _ => cluster::selected_tenant(context).await?,
    };
    let cluster = cluster::select(kubernetes, cluster, object.as_ref()).await?;
    let tenant = match object {
        Some(object) => placed(TenantSummary::of(&object))?,
        None => search(kubernetes, &cluster, name, pin).await?,
    };
    Ok(Selected { cluster, tenant })
}

/// Returns the namespace's Tenant `name`, if it holds that name in its cluster.
async fn tenant_of_same_name(kubernetes: &Kubernetes, name: &str) -> Result<Option<Tenant>> {
    match kubernetes.get(&kubernetes.namespace, name).await {
        Ok(object) => Ok(placed(TenantSummary::of(&object))
            .is_ok_and(|tenant| tenant.name == name)
            .then_some(object)),
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Usage) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fails for a Tenant that is not placed, because its name may be that of another team's tenant.
fn placed(tenant: TenantSummary) -> Result<TenantSummary> {
    if tenant.shard.is_some() {
        return Ok(tenant);
    }
    let object = tenant.object.unwrap_or_default();
    let cause = tenant.readiness.message;
    Err(Error::conflict(format!(
        "Tenant {object} is not placed on its cluster ({cause}); to choose its first shard, edit spec.tenancy.placement"
    )))
}

async fn search(kubernetes: &Kubernetes, cluster: &KvCluster, name: &str, pin: Option<u32>) -> Result<TenantSummary> {
    let tenants = related::tenants(kubernetes, &cluster.namespace().unwrap_or_default(), &cluster.name_any()).await?;
    let named = tenants.items.iter().filter(|tenant| tenant.name == name);
    let found = named.max_by_key(|tenant| tenant.shard).cloned().map(placed);
    if pin.is_none() && cluster.spec.tenancy.pinned_shard(name).is_some() {
        return Ok(found.and_then(Result::ok).unwrap_or_else(|| TenantSummary {
            name: name.to_owned(),
            ..TenantSummary::default()
        }));
    }
    found.unwrap_or_else(|| {
        let others = || output::alternatives(name, tenants.items.iter().map(|tenant| tenant.name.clone()));
        let label = label(cluster);
        let remedy = tenants.incomplete.clone().unwrap_or_else(others);
        Err(Error::not_found(format!(
            "no Tenant of {label} has the name {name:?} in URLs; {remedy}"
        )))
    })
}
