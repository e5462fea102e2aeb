//! The operator's right to work with Secrets, one namespace at a time: there for as long as the namespace holds a Tenant.
//!
//! In: namespaces. Out: the RoleBinding `kvfleet-tenants`, and the namespaces whose Secrets can be watched. Absent: where the operator is
//! told its namespaces: there the chart has made the bindings, and the operator may not touch them.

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
    /// Where the right is, as far as is known.
    bound: HashSet<String>,
    /// Where a binding was made or found, and has not been deleted.
    existing: HashSet<String>,
    /// Whether bindings have been looked for: those of an operator before this one, and one whose answer was lost.
    is_discovered: bool,
}

impl RoleBindings {
    pub fn new(context: Arc<Context>) -> Self {
        RoleBindings {
            context,
            state: Locked::default(),
        }
    }

    /// Carries out what needs the right, which is given first and then taken to be there until a Secret is denied: then the binding has
    /// been taken away, and the next attempt gives it again. A quota or an admission policy says no with the same code, and no binding
    /// helps against it.
    ///
    /// # Errors
    /// [`Error::Kubernetes`], and those of `work`.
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

    /// Gives the right again after it was taken away by hand.
    pub async fn restore(&self, namespace: &str) {
        self.state.lock().bound.remove(namespace);
        if let Err(error) = self.ensure(namespace).await {
            tracing::debug!(namespace, error = %chain(&error), "the right on Secrets could not be given again");
        }
    }

    /// Finds the bindings that an operator before this one made: the last Tenant of a namespace may have gone while none ran.
    async fn discover(&self) -> Result<(), Error> {
        let api: Api<RoleBinding> = Api::all(self.context.client.clone());
        // The right to list is given for this name alone, and only a question for this name is answered.
        let params = ListParams::default()
            .fields(&format!("metadata.name={NAMESPACE_BINDING_TENANTS}"))
            .labels(&format!("{LABEL_MANAGED_BY}={MANAGER}"));
        let bindings = api
            .list_metadata(&params)
            .await
            .map_err(Error::kubernetes(format!("list the RoleBindings {NAMESPACE_BINDING_TENANTS}")))?;
        self.state.lock().existing.extend(bindings.items.iter().filter_map(ResourceExt::namespace));
        Ok(())
    }

    /// Where the last Tenant has gone, the right goes too. A Tenant that comes at this very moment is denied once, and gives it again.
    pub async fn remove_unused(&self) {
        let tenants = self.context.caches.tenant_caches();
        // An empty store holds no Tenant either.
        let is_listed = tenants.iter().all(|tenants| tenants.listed.load(Ordering::Relaxed));
        if !self.context.config.watch_namespaces.is_empty() || !is_listed {
            return;
        }
        let is_discovered = std::mem::replace(&mut self.state.lock().is_discovered, true);
        if !is_discovered && let Err(error) = self.discover().await {
            self.state.lock().is_discovered = false;
            tracing::warn!(error = %chain(&error), "bindings that an operator before this one made cannot be looked for");
        }
        let mut empty = self.state.lock().existing.clone();
        empty.retain(|namespace| !self.context.caches.has_tenants_in(namespace));
        for namespace in empty {
            if let Err(error) = self.remove_from(&namespace).await {
                tracing::warn!(namespace, error = %chain(&error), "the right on Secrets could not be given back");
            }
        }
    }

    async fn remove_from(&self, namespace: &str) -> kube::Result<()> {
        let tenants: Api<Tenant> = Api::namespaced(self.context.client.clone(), namespace);
        // The cache may be from before the first of them.
        if !tenants.list_metadata(&ListParams::default().limit(1)).await?.items.is_empty() {
            return Ok(());
        }
        let api: Api<RoleBinding> = Api::namespaced(self.context.client.clone(), namespace);
        // Before the request, so that a binding which a look makes meanwhile is not forgotten.
        self.state.lock().existing.remove(namespace);
        let deleted = api.delete(NAMESPACE_BINDING_TENANTS, &DeleteParams::default()).await;
        self.state.lock().bound.remove(namespace);
        match deleted {
            Ok(_) => tracing::info!(namespace, "holds no Tenant any more: the right on its Secrets is given back"),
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
