//! Requeues Tenants on events from [`crate::runtime::secret_watch`], so that a deleted or edited credentials Secret is restored at once.
//! Only metadata is watched.

use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{Resource, ResourceExt, core::PartialObjectMeta};
use kvfleet_crds::Tenant;

use crate::{
    runtime::{key::key, secret_watch::CredentialsHandler},
    tenant::shared::SharedState,
};

impl CredentialsHandler for SharedState {
    fn listed(&self, namespace: &str) {
        for tenant in self.context.caches.tenants_in(namespace) {
            self.invalidate_secret(&key(&*tenant));
        }
    }

    fn changed(&self, namespace: &str, secret: &PartialObjectMeta<Secret>) {
        let is_owner = |owner: &&OwnerReference| owner.controller == Some(true) && owner.kind == Tenant::kind(&());
        if let Some(owner) = secret.owner_references().iter().find(is_owner) {
            return self.invalidate_secret(&(namespace.to_owned(), owner.name.clone()));
        }
        // The edit may have removed the owner reference, so match by name.
        for tenant in self.context.caches.tenants_in(namespace) {
            let Some(status) = &tenant.status else { continue };
            let name = &secret.metadata.name;
            if status.credentials_secret == *name || status.grants.iter().any(|grant| grant.secret_name == *name) {
                self.invalidate_secret(&key(&*tenant));
            }
        }
    }

    async fn forbidden(&self, namespace: &str) {
        self.bindings.restore(namespace).await;
    }
}
