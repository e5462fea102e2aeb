//! Shares a tenant's tracking table between its connections and its executor. The table exists only while a connection has tracking on.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use kvfleet_node_core::{app::App, limits::fair_share::SharePool};
use kvfleet_node_state::state::TenantId;
use kvfleet_sync::locked::Locked;

use super::table::{Table, TrackedRead, TrackingClient, TrackingCounts};

#[derive(Default)]
pub(crate) struct Tracker {
    state: Locked<State>,
    /// Whether there is a table.
    is_active: AtomicBool,
}

#[derive(Default)]
struct State {
    table: Option<Table>,
    /// The counters of the tables that have ended.
    totals: TrackingCounts,
}

/// Keeps tracking on for a connection until it is dropped.
pub(crate) struct TrackingGuard {
    tracker: Arc<Tracker>,
    connection: u64,
}

impl Tracker {
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(SeqCst)
    }

    /// Turns tracking on for a connection that has it off. `tenant` is the permanent id, and `pool` has the memory of the table.
    pub(crate) fn enable(
        self: &Arc<Self>,
        app: &App,
        pool: &Arc<SharePool>,
        tenant: TenantId,
        connection: u64,
        client: TrackingClient,
    ) -> TrackingGuard {
        // Set first, so that the notifier cannot skip a change that the new table needs.
        let mut state = self.state.lock();
        self.is_active.store(true, SeqCst);
        let totals = state.totals;
        let table = state
            .table
            .get_or_insert_with(|| Table::new(pool, tenant, app.views().track_tenant(tenant), totals));
        table.set_client(connection, client);

        TrackingGuard {
            tracker: Arc::clone(self),
            connection,
        }
    }

    /// Returns `None` if no connection has tracking on.
    pub(crate) fn with_table<T>(&self, run: impl FnOnce(&mut Table) -> T) -> Option<T> {
        if !self.is_active() {
            return None;
        }
        self.state.lock().table.as_mut().map(run)
    }

    /// Records the reads of a job that has run beside the executor, on the view with this revision. Returns false, and records nothing,
    /// if the table has seen a later change.
    pub(crate) fn try_add(&self, reads: &[TrackedRead], revision: u64) -> bool {
        let add = |table: &mut Table| {
            if table.is_ahead_of(revision) {
                return false;
            }
            reads.iter().for_each(|read| table.add(read, revision));
            true
        };
        reads.is_empty() || self.with_table(add).unwrap_or(true)
    }

    pub(crate) fn counts(&self) -> TrackingCounts {
        let state = self.state.lock();
        state.table.as_ref().map_or(state.totals, Table::counts)
    }
}

impl TrackingGuard {
    /// Replaces the options of the connection.
    pub(crate) fn update(&self, client: TrackingClient) {
        self.tracker.with_table(|table| table.set_client(self.connection, client));
    }

    /// Turns tracking off at the client's request.
    pub(crate) fn disable(self) {
        self.tracker.with_table(|table| table.remove_client(self.connection));
    }
}

impl Drop for TrackingGuard {
    fn drop(&mut self) {
        let mut state = self.tracker.state.lock();
        state.table.iter_mut().for_each(|table| table.remove_closed_client(self.connection));
        let Some(table) = state.table.take_if(|table| !table.has_clients()) else {
            return;
        };

        let last = table.counts();
        state.totals.evicted_keys = last.evicted_keys;
        state.totals.overflows = last.overflows;
        self.tracker.is_active.store(false, SeqCst);
    }
}
