//! The scan cursors of a tenant. Used cursors are evicted first, together with the oldest of a connection that abandons many scans.

use std::{collections::VecDeque, sync::Arc};

use kvfleet_node_core::limits::fair_share::SharePool;
use kvfleet_node_state::state::TenantId;

use crate::redis::retained::{Retained, USUAL_ENTRIES};

/// The last key that each cursor has visited, or the position of the next name in a collection.
pub(crate) struct Cursors(Retained<u64, String>);

impl Cursors {
    pub(crate) fn new(pool: &Arc<SharePool>, tenant: TenantId) -> Self {
        Cursors(Retained::new(pool, tenant, usize::MAX))
    }

    pub(crate) fn position(&mut self, cursor: u64) -> Option<String> {
        self.0.get(&cursor).cloned()
    }

    /// `own` has the newest cursors of the connection. Returns false if there is no memory for the cursor.
    pub(crate) fn open(&mut self, cursor: u64, position: String, own: &mut VecDeque<u64>) -> bool {
        if own.len() >= USUAL_ENTRIES {
            own.retain(|cursor| self.0.is_active(cursor));
            own.drain(..own.len().saturating_sub(USUAL_ENTRIES - 1))
                .for_each(|oldest| self.finish(oldest));
        }
        own.push_back(cursor);
        let bytes = position.len() as u64;
        self.0.insert(cursor, position, bytes)
    }

    /// The cursor stays valid until it is evicted, because a client may repeat its command.
    pub(crate) fn finish(&mut self, cursor: u64) {
        self.0.demote(&cursor);
    }
}
