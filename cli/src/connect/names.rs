//! Resolves the names of objects that the user has typed.

use kube::{ResourceExt, api::ListParams};
use kvfleet_crds::Tenant;

use super::{
    kubernetes::{ApiCall, Kind, Kubernetes, Scope},
    location::cluster_of,
};
use crate::{
    error::{Error, ErrorKind, Result},
    output,
};

/// Bounds the objects that are compared with a mistyped name.
const MAX_CANDIDATES: u32 = 2_000;

impl Kubernetes {
    /// Like [`Kubernetes::get`]. If the object does not exist, the error names those that do, as far as the caller may list them.
    pub async fn get_or_suggest<K: Kind>(&self, namespace: &str, name: &str) -> Result<K> {
        let mut error = match self.get(namespace, name).await {
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Usage) => error,
            result => return result,
        };
        let mut names = self.names::<K>(Scope::Namespace(namespace)).await;
        if names.is_empty() {
            names = self.names::<K>(Scope::AllNamespaces).await;
        }
        if !names.is_empty() {
            error.message = format!("{error}; {}", output::alternatives(&name.to_lowercase(), names));
        }
        Err(error)
    }

    /// Returns the arguments that select each object, or none after an error.
    async fn names<K: Kind>(&self, scope: Scope<'_>) -> Vec<String> {
        let api = self.api::<K>(scope);
        let params = ListParams::default().limit(MAX_CANDIDATES);
        let listed = self.call(&ApiCall::new::<K>("list", scope), api.list_metadata(&params)).await;
        let objects = listed.into_iter().flatten();
        objects
            .map(|object| match scope {
                Scope::Namespace(_) => object.name_any(),
                Scope::AllNamespaces => format!("{} -n {}", object.name_any(), object.namespace().unwrap_or_default()),
            })
            .collect()
    }

    /// Returns the KvCluster of the Tenant in `-t`. Fails if the argument CLUSTER, in `typed`, names another.
    pub async fn cluster_of_tenant<K: Kind>(&self, tenant: &Tenant, typed: Option<&str>) -> Result<K> {
        let (namespace, own) = cluster_of(tenant);
        if let Some(name) = typed.filter(|name| name.trim().rsplit('/').next() != Some(own)) {
            let tenant = tenant.name_any();
            return Err(Error::usage(format!(
                "Tenant {tenant} is on KvCluster {own}, not on {name}; remove CLUSTER or -t"
            )));
        }
        self.get(&namespace, own).await
    }
}
