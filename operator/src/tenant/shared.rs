//! What the reconciliations of all Tenants share. Everything here can be lost: it is found out again.

use std::{collections::HashSet, sync::Arc};

use super::{
    apply::{binding::RoleBindings, balancer::Balancers, signers::SignerCache},
    observe::{
        consent::ConsentChecker,
        applied::{RevisionWaiters, AppliedCache},
    },
    status::stats::StatsCache,
};
use crate::runtime::{
    context::Context,
    key::{Key, reference},
    locked::Locked,
    call_limiter::CallLimiter,
};

pub struct SharedState {
    pub context: Arc<Context>,
    /// Whose turn it is to ask a cluster's members.
    pub limiter: Arc<CallLimiter>,
    /// What members have applied.
    pub applied: AppliedCache,
    /// Who waits for members to apply something.
    pub waiters: RevisionWaiters,
    /// Where the operator may work with Secrets.
    pub bindings: RoleBindings,
    pub signers: SignerCache,
    pub consents: ConsentChecker,
    pub balancers: Balancers,
    pub stats: StatsCache,
    /// Tenants whose Secret may have changed since their last look. No other Secret is read.
    pub dirty_secrets: Locked<HashSet<Key>>,
}

impl SharedState {
    /// Nothing found out yet.
    pub fn new(context: Arc<Context>) -> Self {
        SharedState {
            limiter: CallLimiter::new(context.triggers.clone()),
            applied: AppliedCache::default(),
            waiters: RevisionWaiters::new(context.triggers.clone()),
            signers: SignerCache::new(context.clone()),
            consents: ConsentChecker::new(context.clone()),
            stats: StatsCache::default(),
            dirty_secrets: Locked::default(),
            balancers: Balancers::default(),
            bindings: RoleBindings::new(context.clone()),
            context,
        }
    }

    /// Has a Tenant looked at, and its Secret read.
    pub fn invalidate_secret(&self, tenant: &Key) {
        if self.context.caches.tenant(tenant).is_some() {
            self.dirty_secrets.lock().insert(tenant.clone());
            self.context.triggers.tenant(reference(tenant));
        }
    }

    /// Forgets a cluster that is gone or is another.
    pub fn forget(&self, cluster: &Key) {
        self.waiters.retain(cluster, |_, _| false);
        self.applied.forget(cluster);
        self.stats.forget(cluster);
        self.limiter.remove(cluster);
    }
}
