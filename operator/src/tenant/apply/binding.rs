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

pub struct Bindings {
    context: Arc<Context>,
    known: Locked<Known>,
}

#[derive(Default)]
struct Known {
    /// Where the right is, as far as is known.
    bound: HashSet<String>,
    /// Where a binding was made or found, and has not been deleted.
    made: HashSet<String>,
    /// Whether bindings have been looked for: those of an operator before this one, and one whose answer was lost.
    has_found: bool,
}

impl Bindings {
    pub fn new(context: Arc<Context>) -> Self {
        Bindings {
            context,
            known: Locked::default(),
        }
    }

    /// Carries out what needs the right, which is given first and then taken to be there until a Secret is denied: then the binding has
    /// been taken away, and the next attempt gives it again. A quota or an admission policy says no with the same code, and no binding
    /// helps against it.
    ///
    /// # Errors
    /// [`Error::Kubernetes`], and those of `work`.
    pub async fn with<T>(&self, namespace: &str, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        self.give(namespace).await?;
        let result = work.await;
        if result.as_ref().is_err_and(Error::lacks_right) {
            self.known.lock().bound.remove(namespace);
        }
        result
    }

    async fn give(&self, namespace: &str) -> Result<(), Error> {
        let config = &self.context.config;
        let is_bound = self.known.lock().bound.contains(namespace);
        if !is_bound && config.watch_namespaces.is_empty() {
            let applied = apply_binding(&self.context, role_binding(NAMESPACE_BINDING_TENANTS, namespace, None, config)).await;
            let mut known = self.known.lock();
            applied.inspect_err(|_| known.has_found = false)?;
            known.bound.insert(namespace.to_owned());
            known.made.insert(namespace.to_owned());
        }
        self.context.secrets.watch(namespace);
        Ok(())
    }

    /// Gives the right again after it was taken away by hand.
    pub async fn restore(&self, namespace: &str) {
        self.known.lock().bound.remove(namespace);
        if let Err(error) = self.give(namespace).await {
            tracing::debug!(namespace, error = %chain(&error), "the right on Secrets could not be given again");
        }
    }

    /// Finds the bindings that an operator before this one made: the last Tenant of a namespace may have gone while none ran.
    async fn find(&self) -> Result<(), Error> {
        let api: Api<RoleBinding> = Api::all(self.context.client.clone());
        // The right to list is given for this name alone, and only a question for this name is answered.
        let named = ListParams::default()
            .fields(&format!("metadata.name={NAMESPACE_BINDING_TENANTS}"))
            .labels(&format!("{LABEL_MANAGED_BY}={MANAGER}"));
        let found = api
            .list_metadata(&named)
            .await
            .map_err(Error::kubernetes(format!("list the RoleBindings {NAMESPACE_BINDING_TENANTS}")))?;
        self.known.lock().made.extend(found.items.iter().filter_map(ResourceExt::namespace));
        Ok(())
    }

    /// Where the last Tenant has gone, the right goes too. A Tenant that comes at this very moment is denied once, and gives it again.
    pub async fn withdraw(&self) {
        let tenants = self.context.caches.tenant_scopes();
        // An empty store holds no Tenant either.
        let is_listed = tenants.iter().all(|tenants| tenants.listed.load(Ordering::Relaxed));
        if !self.context.config.watch_namespaces.is_empty() || !is_listed {
            return;
        }
        let has_found = std::mem::replace(&mut self.known.lock().has_found, true);
        if !has_found && let Err(error) = self.find().await {
            self.known.lock().has_found = false;
            tracing::warn!(error = %chain(&error), "bindings that an operator before this one made cannot be looked for");
        }
        let mut empty = self.known.lock().made.clone();
        empty.retain(|namespace| !self.context.caches.has_tenants_in(namespace));
        for namespace in empty {
            if let Err(error) = self.withdraw_from(&namespace).await {
                tracing::warn!(namespace, error = %chain(&error), "the right on Secrets could not be given back");
            }
        }
    }

    async fn withdraw_from(&self, namespace: &str) -> kube::Result<()> {
        let tenants: Api<Tenant> = Api::namespaced(self.context.client.clone(), namespace);
        // The cache may be from before the first of them.
        if !tenants.list_metadata(&ListParams::default().limit(1)).await?.items.is_empty() {
            return Ok(());
        }
        let api: Api<RoleBinding> = Api::namespaced(self.context.client.clone(), namespace);
        // Before the request, so that a binding which a look makes meanwhile is not forgotten.
        self.known.lock().made.remove(namespace);
        let deleted = api.delete(NAMESPACE_BINDING_TENANTS, &DeleteParams::default()).await;
        self.known.lock().bound.remove(namespace);
        match deleted {
            Ok(_) => tracing::info!(namespace, "holds no Tenant any more: the right on its Secrets is given back"),
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => {
                self.known.lock().made.insert(namespace.to_owned());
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
    async fn the_right_stays_with_a_tenant_that_the_cache_lacks() {
        for (tenants, stays) in [(json!([{ "metadata": {} }]), true), (json!([]), false)] {
            let context = context(move |path| match path.rsplit('/').next() {
                Some("tenants") => (200, json!({ "metadata": {}, "items": tenants })),
                Some("rolebindings") => (200, json!({ "metadata": {}, "items": [{ "metadata": { "namespace": "apps" } }] })),
                _ => (404, json!({ "status": "Failure", "code": 404 })),
            });
            context.caches.tenant_scopes()[0].listed.store(true, Ordering::Relaxed);
            let bindings = Bindings::new(context);
            bindings.withdraw().await;
            assert_eq!(bindings.known.lock().made.contains("apps"), stays);
        }
    }
}
