//! Manages the RoleBinding `kvfleet-tenants`, which grants the operator access to the Secrets of a namespace while it holds a Tenant, and
//! starts the namespace's Secret watch.
//!
//! With `watchNamespaces`, the chart creates the bindings and the operator must not modify them.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::Ordering},
};

use k8s_openapi::api::rbac::v1::RoleBinding;
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams},
};
use kvfleet_crds::{
    Tenant,
    names::{LABEL_MANAGED_BY, MANAGER, NAMESPACE_BINDING_TENANTS},
};

use crate::{
    error::{Error, chain},
    runtime::{
        context::Context,
        locked::Locked,
        role_binding::{apply_binding, role_binding},
    },
};

pub struct RoleBindings {
    context: Arc<Context>,
    state: Locked<State>,
}

#[derive(Default)]
struct State {
    /// Namespaces in which the permission is believed to be in effect.
    bound: HashSet<String>,
    /// Namespaces in which a binding was created or discovered, and not deleted since.
    existing: HashSet<String>,
    /// Whether existing bindings have been listed. The list finds those of a previous operator, and those whose creation response was lost.
    is_discovered: bool,
}

impl RoleBindings {
    pub fn new(context: Arc<Context>) -> Self {
        RoleBindings {
            context,
            state: Locked::default(),
        }
    }

    /// Ensures the binding, then runs `work`. The binding is assumed to exist until RBAC denies a request, and the next call then recreates
    /// it. A quota or an admission policy rejects with the same status code, but does not invalidate the binding.
    pub async fn with<T>(&self, namespace: &str, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        self.ensure(namespace).await?;
        let result = work.await;
        if result.as_ref().is_err_and(Error::is_rbac_denied) {
            self.state.lock().bound.remove(namespace);
        }
        result
    }

    async fn ensure(&self, namespace: &str) -> Result<(), Error> {
        let config = &self.context.config;
        let is_bound = self.state.lock().bound.contains(namespace);
        if !is_bound && config.watch_namespaces.is_empty() {
            let applied = apply_binding(&self.context, role_binding(NAMESPACE_BINDING_TENANTS, namespace, None, config)).await;
            let mut state = self.state.lock();
            applied.inspect_err(|_| state.is_discovered = false)?;
            state.bound.insert(namespace.to_owned());
            state.existing.insert(namespace.to_owned());
        }
        self.context.secrets.watch(namespace);
        Ok(())
    }

    /// Recreates a binding that was deleted manually.
    pub async fn restore(&self, namespace: &str) {
        self.state.lock().bound.remove(namespace);
        if let Err(error) = self.ensure(namespace).await {
            tracing::debug!(namespace, error = %chain(&error), "cannot restore the RoleBinding for Secrets");
        }
    }

    /// Lists the bindings of a previous operator, because the last Tenant of a namespace may have been deleted while none ran.
    async fn discover(&self) -> Result<(), Error> {
        let api: Api<RoleBinding> = Api::all(self.context.client.clone());
        // RBAC allows listing only this name, so the request must select it.
        let params = ListParams::default()
            .fields(&format!("metadata.name={NAMESPACE_BINDING_TENANTS}"))
            .labels(&format!("{LABEL_MANAGED_BY}={MANAGER}"));
        let bindings = api
            .list_metadata(&params)
            .await
            .map_err(Error::kubernetes(format!("list the RoleBindings {NAMESPACE_BINDING_TENANTS}")))?;
        self.state
            .lock()
            .existing
            .extend(bindings.items.iter().filter_map(ResourceExt::namespace));
        Ok(())
    }

    /// Deletes the bindings of namespaces without Tenants. A Tenant that is created concurrently is denied once, and then recreates the
    /// binding.
    pub async fn remove_unused(&self) {
        let tenants = self.context.caches.tenant_caches();
        // A cache that has not synced would make every namespace appear empty.
        let is_listed = tenants.iter().all(|tenants| tenants.listed.load(Ordering::Relaxed));
        if !self.context.config.watch_namespaces.is_empty() || !is_listed {
            return;
        }
        let is_discovered = std::mem::replace(&mut self.state.lock().is_discovered, true);
        if !is_discovered && let Err(error) = self.discover().await {
            self.state.lock().is_discovered = false;
            tracing::warn!(error = %chain(&error), "cannot list existing RoleBindings");
        }
        let mut empty = self.state.lock().existing.clone();
        empty.retain(|namespace| !self.context.caches.has_tenants_in(namespace));
        for namespace in empty {
            if let Err(error) = self.remove_from(&namespace).await {
                tracing::warn!(namespace, error = %chain(&error), "cannot delete the RoleBinding for Secrets");
            }
        }
    }

    async fn remove_from(&self, namespace: &str) -> kube::Result<()> {
        let tenants: Api<Tenant> = Api::namespaced(self.context.client.clone(), namespace);
        // The cache may predate the namespace's first Tenant.
        if !tenants.list_metadata(&ListParams::default().limit(1)).await?.items.is_empty() {
            return Ok(());
        }
        let api: Api<RoleBinding> = Api::namespaced(self.context.client.clone(), namespace);
        // Remove the entry before the request, so that a binding that a reconcile creates meanwhile stays tracked.
        self.state.lock().existing.remove(namespace);
        let deleted = api.delete(NAMESPACE_BINDING_TENANTS, &DeleteParams::default()).await;
        self.state.lock().bound.remove(namespace);
        match deleted {
            Ok(_) => tracing::info!(namespace, "deleted the RoleBinding for Secrets: the namespace has no Tenants"),
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => {
                self.state.lock().existing.insert(namespace.to_owned());
                return Err(error);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::runtime::tests::context;

    #[tokio::test]
    async fn binding_is_kept_for_a_tenant_missing_from_the_cache() {
        for (tenants, is_kept) in [(json!([{ "metadata": {} }]), true), (json!([]), false)] {
            let context = context(move |path| match path.rsplit('/').next() {
                Some("tenants") => (200, json!({ "metadata": {}, "items": tenants })),
                Some("rolebindings") => (200, json!({ "metadata": {}, "items": [{ "metadata": { "namespace": "apps" } }] })),
                _ => (404, json!({ "status": "Failure", "code": 404 })),
            });
            context.caches.tenant_caches()[0].listed.store(true, Ordering::Relaxed);
            let bindings = RoleBindings::new(context);
            bindings.remove_unused().await;
            assert_eq!(bindings.state.lock().existing.contains("apps"), is_kept);
        }
    }
}
