//! The cluster that a command is about: a KvCluster, or members behind `--admin`.

use kube::core::DeserializeGuard;
use kvfleet_crds::KvCluster;

use super::{
    costs::TenantNames,
    related::{self, TenantSummary, Tenants},
    summary::{ClusterSummary, ReadyPods},
};
use crate::{
    connect::{Admin, AdminOptions, AdminReports, Kubernetes, Scope},
    context::Context,
    error::{Error, Result},
    metrics::Sampler,
    output,
};

#[derive(Debug, clap::Args)]
pub struct TargetOptions {
    /// The KvCluster. Default: that of -t, or the only one in the namespace
    #[arg(conflicts_with = "admin")]
    pub cluster: Option<String>,
    #[command(flatten)]
    pub admin: AdminOptions,
}

/// A cluster that has been found.
pub struct Target<'a> {
    pub summary: ClusterSummary,
    pub access: Access<'a>,
    /// The tenant of `-t`. Without Kubernetes, only its name is set.
    pub tenant: Option<TenantSummary>,
}

pub enum Access<'a> {
    Kubernetes(&'a Kubernetes),
    Admin(Admin, AdminReports),
}

impl TargetOptions {
    pub async fn find<'a>(&self, context: &'a Context) -> Result<Target<'a>> {
        if let Some(admin) = self.admin.connect(context.options.request_timeout)? {
            let reports = admin.reports().await?;
            let mut target = Target {
                summary: ClusterSummary::of_reports(&reports),
                access: Access::Admin(admin, reports),
                tenant: None,
            };
            if let Some(name) = &context.options.tenant {
                target.tenant = Some(select_tenant(target.tenants().await, name.trim())?);
            }
            return Ok(target);
        }
        Box::pin(Target::in_kubernetes(
            kubernetes(context).await?,
            self.cluster.as_deref(),
            context.options.tenant.as_deref(),
        ))
        .await
    }
}

/// Fails only if the list is complete, so that `-t` also works without a quorum.
fn select_tenant(tenants: Tenants, name: &str) -> Result<TenantSummary> {
    if tenants.incomplete.is_none() && tenants.items.iter().all(|tenant| tenant.name != name) {
        let remedy = output::alternatives(name, tenants.items.into_iter().map(|tenant| tenant.name));
        return Err(Error::not_found(format!("-t: the members have no tenant {name:?}; {remedy}")));
    }
    Ok(TenantSummary {
        name: name.to_owned(),
        ..TenantSummary::default()
    })
}

/// Returns the client of the API server, or an error that offers `--admin`, because `--endpoint` does not reach a cluster's status.
pub async fn kubernetes(context: &Context) -> Result<&Kubernetes> {
    context.kubernetes().await.map_err(|error| Error {
        message: error.message.replace("--endpoint", "--admin and --tls-dir"),
        ..error
    })
}

impl<'a> Target<'a> {
    /// Finds the cluster of the Tenant, which may be in another namespace, or else the named or the only one.
    pub async fn in_kubernetes(kubernetes: &'a Kubernetes, cluster: Option<&str>, tenant: Option<&str>) -> Result<Self> {
        let (object, tenant): (DeserializeGuard<KvCluster>, _) = if tenant.is_some() {
            let tenant = Box::pin(kubernetes.named_or_only(tenant, "-t NAME")).await?;
            (
                Box::pin(kubernetes.cluster_of_tenant(&tenant, cluster)).await?,
                Some(TenantSummary::of(&tenant)),
            )
        } else {
            (Box::pin(kubernetes.named_or_only(cluster, "the argument CLUSTER")).await?, None)
        };
        Ok(Target {
            summary: ClusterSummary::of_guarded(&object),
            access: Access::Kubernetes(kubernetes),
            tenant,
        })
    }

    /// Returns the namespace of the KvCluster, which is empty without Kubernetes.
    pub fn namespace(&self) -> &str {
        self.summary.namespace.as_deref().unwrap_or_default()
    }

    pub fn sampler(&self) -> Sampler {
        match &self.access {
            Access::Kubernetes(kubernetes) => {
                let uid = self.tenant.as_ref().and_then(|tenant| tenant.uids.first());
                Sampler::of_cluster(kubernetes, self.namespace(), &self.summary.name).with_usage_of(uid.map(String::as_str))
            }
            Access::Admin(admin, _) => Sampler::of_admin(admin),
        }
    }

    /// Returns `None` without Kubernetes, where the summary already comes from the members.
    pub async fn ready_pods(&self) -> Option<Result<ReadyPods>> {
        match self.access {
            Access::Kubernetes(kubernetes) => Some(ReadyPods::list(kubernetes, Scope::Namespace(self.namespace())).await),
            Access::Admin(..) => None,
        }
    }

    /// Returns the summary, checked against the pods and the members as far as the caller's permissions allow.
    pub async fn observed(&self) -> ClusterSummary {
        let mut cluster = self.summary.clone();
        if let Some(pods) = self.ready_pods().await {
            let sample = self.sampler().snapshot().await;
            cluster.observe(pods.as_ref().ok(), sample.as_ref().ok());
        }
        cluster
    }

    /// Whether `-t` is absent, or selects the tenant with this name in URLs.
    pub fn includes(&self, name: &str) -> bool {
        self.tenant.as_ref().is_none_or(|tenant| tenant.name == name)
    }

    /// Returns the names of `listed`, the result of [`Target::tenants`]. With `-t`, it adds the other tenants, which may be the culprits.
    pub async fn tenant_names(&self, listed: &Tenants) -> TenantNames {
        let mut others = Tenants::default();
        if let Access::Kubernetes(kubernetes) = self.access
            && self.tenant.is_some()
        {
            // A tenant that the caller may not list is shown by its uid.
            others = related::tenants(kubernetes, self.namespace(), &self.summary.name)
                .await
                .unwrap_or_default();
        }
        let mut names = TenantNames::of(listed.items.iter().chain(&others.items));
        names.has_tenants_file = matches!(self.access, Access::Admin(..));
        names
    }

    /// Lists the tenants, or only that of `-t`. An error makes the list incomplete.
    pub async fn tenants(&self) -> Tenants {
        let kubernetes = match &self.access {
            Access::Admin(admin, reports) => {
                let mut tenants = related::admin_tenants(admin, reports).await;
                tenants.items.retain(|tenant| self.includes(&tenant.name));
                return tenants;
            }
            Access::Kubernetes(kubernetes) => kubernetes,
        };
        let listed = match self.tenant.as_ref().and_then(|tenant| tenant.object.as_ref()) {
            Some(name) => kubernetes.get(&kubernetes.namespace, name).await.map(|tenant| Tenants {
                items: vec![TenantSummary::of(&tenant)],
                ..Tenants::default()
            }),
            None => related::tenants(kubernetes, self.namespace(), &self.summary.name).await,
        };
        match listed {
            Ok(mut tenants) => {
                // The cluster's own count can show that no other namespace has any.
                let placed = tenants.items.iter().filter(|tenant| tenant.shard.is_some()).count() as u64;
                tenants
                    .incomplete
                    .take_if(|_| self.summary.tenant_count.is_some_and(|count| count <= placed));
                tenants
            }
            Err(error) => Tenants {
                incomplete: Some(error.message),
                ..Tenants::default()
            },
        }
    }
}
