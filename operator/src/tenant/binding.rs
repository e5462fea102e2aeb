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
use kvfleet_crds::names::{LABEL_MANAGED_BY, MANAGER, NAMESPACE_BINDING_TENANTS};

use crate::{
    error::{Error, chain},
    runtime::{apply::apply, context::Context, locked::Locked, role_binding::role_binding},
};

pub struct Bindings {
    context: Arc<Context>,
    known: Locked<Known>,
}

#[derive(Default)]
struct Known {
    /// Where the right is, as far as is known.
    bound: HashSet<String>,
    /// Whether bindings that an operator before this one made have been looked for.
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
            apply(&self.context, role_binding(NAMESPACE_BINDING_TENANTS, namespace, None, config)).await?;
            self.known.lock().bound.insert(namespace.to_owned());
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
        let mut known = self.known.lock();
        known.bound.extend(found.items.iter().filter_map(ResourceExt::namespace));
        known.has_found = true;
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
        let has_found = self.known.lock().has_found;
        if !has_found && let Err(error) = self.find().await {
            tracing::warn!(error = %chain(&error), "bindings that an operator before this one made cannot be looked for");
        }
        let mut empty = self.known.lock().bound.clone();
        empty.retain(|namespace| !self.context.caches.has_tenants_in(namespace));
        for namespace in empty {
            self.known.lock().bound.remove(&namespace);
            let api: Api<RoleBinding> = Api::namespaced(self.context.client.clone(), &namespace);
            match api.delete(NAMESPACE_BINDING_TENANTS, &DeleteParams::default()).await {
                Ok(_) => tracing::info!(namespace, "holds no Tenant any more: the right on its Secrets is given back"),
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                Err(error) => {
                    tracing::warn!(namespace, error = %chain(&error), "the right on Secrets could not be given back");
                    self.known.lock().bound.insert(namespace);
                }
            }
        }
    }
}
