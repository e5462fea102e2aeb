//! The state that all tabs share, and its bounds. The other modules of this folder add a method for each kind of data.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicU32},
    time::Duration,
};

use kvfleet_sync::locked::Locked;
use tokio::sync::{OnceCell, watch};

use crate::{
    connect::{ConnectOptions, Kubernetes, TenantConnection},
    console::{route::TenantRef, source::Sources},
};

const MAX_SOURCES: usize = 96;
const SOURCE_LINGER: Duration = Duration::from_secs(5);
/// Each history has a port-forward to every member of its cluster.
const MAX_HISTORIES: usize = 4;
/// Charts keep filling while the user is on other pages.
const HISTORY_LINGER: Duration = Duration::from_secs(600);

/// The most recently used comes last.
type Connections = VecDeque<(TenantRef, Arc<OnceCell<TenantConnection>>)>;

pub enum Target {
    Fleet(Box<Fleet>),
    Tenant { connection: TenantConnection, name: String },
}

pub struct Fleet {
    pub kubernetes: Kubernetes,
    pub options: ConnectOptions,
    pub(super) connections: Locked<Connections>,
}

/// The connection that every page names.
pub enum Origin {
    Context(String),
    Endpoint(String),
}

impl Origin {
    pub fn of(kubernetes: &Kubernetes) -> Self {
        kubernetes
            .context
            .clone()
            .map_or_else(|| Origin::Endpoint(kubernetes.server.clone()), Origin::Context)
    }
}

pub struct Data {
    pub origin: Origin,
    pub target: Target,
    pub(super) sources: Sources,
    pub(super) histories: Sources,
    updates: watch::Sender<()>,
    /// Signalled when records have changed, so that lists and values are read again at once.
    pub(super) record_changes: watch::Sender<()>,
    /// The highest number of a scan for the largest keys.
    pub(super) last_size_scan: AtomicU32,
}

impl Data {
    pub fn of_fleet(kubernetes: Kubernetes, options: ConnectOptions) -> Arc<Self> {
        Data::new(
            Origin::of(&kubernetes),
            Target::Fleet(Box::new(Fleet {
                kubernetes,
                options,
                connections: Locked::default(),
            })),
        )
    }

    pub fn of_tenant(origin: Origin, connection: TenantConnection, name: String) -> Arc<Self> {
        Data::new(origin, Target::Tenant { connection, name })
    }

    fn new(origin: Origin, target: Target) -> Arc<Self> {
        let updates = watch::Sender::new(());
        Arc::new(Data {
            origin,
            target,
            sources: Sources::new(MAX_SOURCES, SOURCE_LINGER, updates.clone()),
            histories: Sources::new(MAX_HISTORIES, HISTORY_LINGER, updates.clone()),
            updates,
            record_changes: watch::Sender::new(()),
            last_size_scan: AtomicU32::new(0),
        })
    }

    /// Returns the API server, unless the console serves only one tenant.
    pub fn kubernetes(&self) -> Option<&Kubernetes> {
        match &self.target {
            Target::Fleet(fleet) => Some(&fleet.kubernetes),
            Target::Tenant { .. } => None,
        }
    }

    pub fn updates(&self) -> watch::Receiver<()> {
        self.updates.subscribe()
    }

    pub fn notify_record_change(&self) {
        self.record_changes.send_replace(());
    }

    /// Ends the tasks whose data no page reads. Never returns.
    pub async fn evict_unused(&self) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.sources.evict_unused();
            self.histories.evict_unused();
        }
    }
}
