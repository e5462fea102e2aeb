//! State shared by all Tenant reconciles. It is only a cache, and is rebuilt after a restart.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{Resource, ResourceExt, core::PartialObjectMeta};
use kvfleet_crds::{Tenant, names::credentials_secret};

use super::{
    apply::{balancer::Balancers, binding::RoleBindings, signers::SignerCache},
    observe::{
        applied::{AppliedCache, RevisionWaiters},
        consent::ConsentChecker,
    },
    status::stats::StatsCache,
};
use crate::runtime::{
    call_limiter::CallLimiter,
    context::Context,
    key::{Key, key, reference},
    locked::Locked,
    secret_watch::CredentialsHandler,
};

pub struct SharedState {
    pub context: Arc<Context>,
    /// Limits concurrent calls to each cluster's members.
    pub limiter: Arc<CallLimiter>,
    pub applied: AppliedCache,
    pub waiters: RevisionWaiters,
    pub bindings: RoleBindings,
    pub signers: SignerCache,
    pub consents: ConsentChecker,
    pub balancers: Balancers,
    pub stats: StatsCache,
    /// Tenants whose Secret may have changed since their last reconcile. Other Secrets are not read again.
    pub dirty_secrets: Locked<HashSet<Key>>,
    /// By Tenant, the Secrets from which its last reconcile read passwords.
    pub password_secrets: Locked<HashMap<Key, Vec<String>>>,
    /// By cluster, the tenant names that its last resync found on another shard than their Tenant's status has.
    pub relocated: Locked<HashMap<Key, HashSet<String>>>,
}

impl SharedState {
    pub fn new(context: Arc<Context>) -> Self {
        SharedState {
            limiter: CallLimiter::new(context.triggers.clone()),
            applied: AppliedCache::default(),
            waiters: RevisionWaiters::new(context.triggers.clone()),
            signers: SignerCache::new(context.clone()),
            consents: ConsentChecker::new(context.clone()),
            stats: StatsCache::default(),
            dirty_secrets: Locked::default(),
            password_secrets: Locked::default(),
            relocated: Locked::default(),
            balancers: Balancers::default(),
            bindings: RoleBindings::new(context.clone()),
            context,
        }
    }

    /// Requeues a Tenant and makes its next reconcile read the Secret.
    pub fn invalidate_secret(&self, tenant: &Key) {
        if self.context.caches.has_tenant(tenant) {
            self.dirty_secrets.lock().insert(tenant.clone());
            self.context.triggers.tenant(reference(tenant));
        }
    }

    /// Requeues the cluster's Tenants that request this tenant name, or all of them for `None`.
    pub fn requeue_tenants(&self, cluster: &Key, name: Option<&str>) {
        for tenant in self.context.caches.tenant_keys(cluster, name) {
            self.context.triggers.tenant(reference(&tenant));
        }
    }

    /// Drops the state of a cluster that was deleted or replaced.
    pub fn forget(&self, cluster: &Key) {
        self.waiters.retain(cluster, |_, _| false);
        self.applied.forget(cluster);
        self.stats.forget(cluster);
        self.relocated.lock().remove(cluster);
        self.limiter.remove(cluster);
    }
}

/// Requeues Tenants on events from [`crate::runtime::secret_watch`], so that a deleted or edited credentials Secret is restored at once.
/// Only metadata is watched.
impl CredentialsHandler for SharedState {
    fn listed(&self, namespace: &str) {
        for tenant in self.context.caches.tenant_keys_in(namespace) {
            self.invalidate_secret(&tenant);
        }
    }

    fn changed(&self, namespace: &str, secret: &PartialObjectMeta<Secret>) {
        let is_owner = |owner: &&OwnerReference| owner.controller == Some(true) && owner.kind == Tenant::kind(&());
        if let Some(owner) = secret.owner_references().iter().find(is_owner) {
            return self.invalidate_secret(&(namespace.to_owned(), owner.name.clone()));
        }
        // The edit may have removed the owner reference, so match by name. The default name avoids parsing the whole namespace.
        let name = &secret.metadata.name;
        let owner = name.as_ref().and_then(|name| name.strip_suffix(&credentials_secret("")));
        if let Some(tenant) = owner.and_then(|owner| self.context.caches.tenant(&(namespace.to_owned(), owner.to_owned())))
            && tenant.status.as_ref().is_none_or(|status| status.credentials_secret == *name)
        {
            return self.invalidate_secret(&key(&*tenant));
        }
        for tenant in self.context.caches.tenants_in(namespace) {
            let Some(status) = &tenant.status else { continue };
            if status.credentials_secret == *name || status.grants.iter().any(|grant| grant.secret_name == *name) {
                self.invalidate_secret(&key(&*tenant));
            }
        }
    }

    fn foreign_changed(&self, namespace: &str, secret: Option<&str>) {
        for (tenant, names) in self.password_secrets.lock().iter() {
            if tenant.0 == namespace && secret.is_none_or(|secret| names.iter().any(|name| name == secret)) {
                self.context.triggers.tenant(reference(tenant));
            }
        }
    }

    async fn forbidden(&self, namespace: &str) {
        self.bindings.restore(namespace).await;
    }
}
