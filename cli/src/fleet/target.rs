//! The cluster that a command is about: a KvCluster, or members behind `--admin`.

use kube::core::DeserializeGuard;
use kvfleet_crds::KvCluster;

use super::{
    related::{self, Tenants},
    summary::ClusterSummary,
};
use crate::{
    connect::{Admin, AdminOptions, AdminReports, Kubernetes},
    context::Context,
    error::{Error, Result},
};

#[derive(Debug, clap::Args)]
pub struct TargetOptions {
    /// The KvCluster. Default: the only one in the namespace
    #[arg(conflicts_with = "admin")]
    pub cluster: Option<String>,
    #[command(flatten)]
    pub admin: AdminOptions,
}

/// A cluster that has been found.
pub struct Target<'a> {
    pub summary: ClusterSummary,
    pub access: Access<'a>,
}

pub enum Access<'a> {
    /// The KvCluster is in the client's namespace.
    Kubernetes(&'a Kubernetes),
    Admin(Admin, AdminReports),
}

impl TargetOptions {
    pub async fn find<'a>(&self, context: &'a Context) -> Result<Target<'a>> {
        if let Some(admin) = self.admin.connect(context.options.request_timeout)? {
            let reports = admin.reports().await?;
            return Ok(Target {
                summary: ClusterSummary::of_reports(&reports),
                access: Access::Admin(admin, reports),
            });
        }
        let kubernetes = kubernetes(context).await?;
        Ok(Target {
            summary: find_cluster(kubernetes, self.cluster.as_deref()).await?,
            access: Access::Kubernetes(kubernetes),
        })
    }
}

/// Returns the client of the API server, or an error that offers `--admin`, because `--endpoint` does not reach a cluster's status.
pub async fn kubernetes(context: &Context) -> Result<&Kubernetes> {
    context.kubernetes().await.map_err(|error| Error {
        message: error.message.replace("--endpoint", "--admin and --tls-dir"),
        ..error
    })
}

pub async fn find_cluster(kubernetes: &Kubernetes, name: Option<&str>) -> Result<ClusterSummary> {
    let object = kubernetes.named_or_only::<DeserializeGuard<KvCluster>>(name, "the argument CLUSTER");
    Ok(ClusterSummary::of_guarded(&Box::pin(object).await?))
}

impl Target<'_> {
    /// Lists the tenants. An error makes the list incomplete.
    pub async fn tenants(&self) -> Tenants {
        let kubernetes = match &self.access {
            Access::Admin(admin, reports) => return related::admin_tenants(admin, reports).await,
            Access::Kubernetes(kubernetes) => kubernetes,
        };
        match related::tenants(kubernetes, &kubernetes.namespace, &self.summary.name).await {
            Ok(mut tenants) => {
                // The cluster's own count can show that no other namespace has any.
                let placed = tenants.items.iter().filter(|tenant| tenant.shard.is_some()).count() as u64;
                tenants
                    .incomplete
                    .take_if(|_| self.summary.tenant_count.is_some_and(|count| count <= placed));
                tenants
            }
            Err(error) => Tenants {
                items: Vec::new(),
                incomplete: Some(error.message),
            },
        }
    }
}
