//! The state of a tenant that both its executor and its connections access.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
};

use super::statistics::Statistics;
use crate::redis::clients::ClientRegistry;
use crate::redis::pubsub::channels::Channels;
use crate::redis::scripting::running_script::RunningScript;

#[derive(Default)]
pub(crate) struct TenantShared {
    pub(crate) channels: Arc<Channels>,
    pub(crate) direct_reads: Arc<ReadGate>,
    pub(crate) clients: Arc<ClientRegistry>,
    pub(crate) total_connections: AtomicU64,
    pub(crate) statistics: Statistics,
    pub(crate) running_script: RunningScript,
    pub(crate) blocked_pops: AtomicUsize,
    /// Each blocked WAIT holds a clone.
    replica_waits: Arc<()>,
}

impl TenantShared {
    /// The connection counts as blocked until it drops the result.
    pub(crate) fn begin_replica_wait(&self) -> Arc<()> {
        Arc::clone(&self.replica_waits)
    }

    pub(crate) fn blocked_clients(&self) -> usize {
        self.blocked_pops.load(SeqCst) + Arc::strong_count(&self.replica_waits) - 1
    }

    /// Returns `None` if a GET of this key must go through the executor. A direct read is valid if it gets the same number before and after.
    pub(crate) fn opening_for(&self, key: &str) -> Option<u64> {
        self.direct_reads.opening().filter(|_| !self.channels.is_announced(key))
    }
}

/// Sends every GET through the executor while it is closed.
#[derive(Default)]
pub(crate) struct ReadGate {
    closed: AtomicU64,
    reopened: AtomicU64,
}

/// Keeps the gate closed until it is dropped.
pub(crate) struct ClosedGate(Arc<ReadGate>);

impl ReadGate {
    pub(crate) fn close(self: &Arc<Self>) -> ClosedGate {
        self.closed.fetch_add(1, SeqCst);
        ClosedGate(Arc::clone(self))
    }

    /// Returns `None` while the gate is closed.
    fn opening(&self) -> Option<u64> {
        Some(self.reopened.load(SeqCst)).filter(|reopened| *reopened == self.closed.load(SeqCst))
    }
}

impl Drop for ClosedGate {
    fn drop(&mut self) {
        self.0.reopened.fetch_add(1, SeqCst);
    }
}
