//! What the reconciliations of all Tenants share. Everything here can be lost: it is found out again.

use std::{collections::HashSet, sync::Arc};

use super::{
    apply::{binding::Bindings, loads::Loads, signers::Signers},
    observe::{
        consent::Consents,
        standing::{Awaited, Standings},
    },
    status::figures::Figures,
};
use crate::runtime::{
    context::Context,
    key::{Key, reference},
    locked::Locked,
    turns::Turns,
};

pub struct Shared {
    pub context: Arc<Context>,
    /// Whose turn it is to ask a cluster's members.
    pub turns: Arc<Turns>,
    /// What members have applied.
    pub standings: Standings,
    /// Who waits for members to apply something.
    pub awaited: Awaited,
    /// Where the operator may work with Secrets.
    pub bindings: Bindings,
    pub signers: Signers,
    pub consents: Consents,
    pub loads: Loads,
    pub figures: Figures,
    /// Tenants whose Secret may have changed since their last look. No other Secret is read.
    pub doubted: Locked<HashSet<Key>>,
}

impl Shared {
    /// Nothing found out yet.
    pub fn new(context: Arc<Context>) -> Self {
        Shared {
            turns: Turns::new(context.triggers.clone()),
            standings: Standings::default(),
            awaited: Awaited::new(context.triggers.clone()),
            signers: Signers::new(context.clone()),
            consents: Consents::new(context.clone()),
            figures: Figures::default(),
            doubted: Locked::default(),
            loads: Loads::default(),
            bindings: Bindings::new(context.clone()),
            context,
        }
    }

    /// Has a Tenant looked at, and its Secret read.
    pub fn doubt_secret(&self, tenant: &Key) {
        if self.context.caches.tenant(tenant).is_some() {
            self.doubted.lock().insert(tenant.clone());
            self.context.triggers.tenant(reference(tenant));
        }
    }

    /// Forgets a cluster that is gone or is another.
    pub fn forget(&self, cluster: &Key) {
        self.awaited.retain(cluster, |_, _| false);
        self.standings.forget(cluster);
        self.figures.forget(cluster);
        self.turns.forget(cluster);
    }
}
