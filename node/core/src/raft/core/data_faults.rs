//! Problems with this member's data: damage, a wrong digest, or a feature level that this binary does not support.

use std::sync::OnceLock;

use tokio::sync::{Notify, watch};

use crate::{locked::Locked, state::Level, storage::StoreError};

/// Collects faults from every component that reads or applies data.
pub(crate) struct DataFaults {
    /// The highest feature level that this binary supports.
    pub(crate) max_level: Level,
    /// A higher level that the log or a snapshot requires.
    unsupported_level: OnceLock<Level>,
    damage: watch::Sender<Option<String>>,
    /// The last drift of the digest that a majority of the voters has shared, or 0. A snapshot may have this drift.
    pub(crate) shared_drift: Locked<u128>,
    /// Starts a scrub ahead of its schedule.
    pub(crate) scrub_requests: Notify,
}

impl DataFaults {
    pub(crate) fn new(max_level: Level) -> Self {
        DataFaults {
            max_level,
            unsupported_level: OnceLock::new(),
            damage: watch::Sender::new(None),
            shared_drift: Locked::default(),
            scrub_requests: Notify::new(),
        }
    }

    pub(crate) fn record_apply_error(&self, error: &StoreError) {
        match error {
            StoreError::NewerLevel { found, .. } => self.record_level(Level(*found)),
            error if error.is_damage() => self.record_damage(format!("an entry cannot be applied: {error}")),
            _ => {}
        }
    }

    /// Records that the log or a snapshot requires an unsupported level.
    pub(crate) fn record_level(&self, level: Level) {
        // Only the first level is reported.
        let _ = self.unsupported_level.set(level);
    }

    /// The error to report if the data requires an unsupported level.
    pub(crate) fn level_error(&self) -> Option<StoreError> {
        let supported = self.max_level.0;
        self.unsupported_level
            .get()
            .map(|found| StoreError::NewerLevel { found: found.0, supported })
    }

    /// Only the first reason is kept.
    pub(crate) fn record_damage(&self, reason: String) {
        self.damage.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                tracing::error!(reason, "the data of this member is damaged");
                *current = Some(reason);
            }
            first
        });
    }

    pub(crate) fn damage(&self) -> Option<String> {
        self.damage.borrow().clone()
    }

    pub(crate) fn watch_damage(&self) -> watch::Receiver<Option<String>> {
        self.damage.subscribe()
    }
}
