//! What is wrong with this member's data, once it is found: it is damaged, or of a feature level above this program's. Either way this
//! member cannot go on.

use std::sync::OnceLock;

use tokio::sync::watch;

use crate::{state::Level, storage::StoreError};

/// Told by every part that reads or applies data.
pub(crate) struct DataFaults {
    /// The newest feature level that this program knows.
    pub(crate) max_level: Level,
    /// A level above it that the log or a snapshot asks for.
    unsupported_level: OnceLock<Level>,
    damage: watch::Sender<Option<String>>,
}

impl DataFaults {
    pub(crate) fn new(max_level: Level) -> Self {
        DataFaults {
            max_level,
            unsupported_level: OnceLock::new(),
            damage: watch::Sender::new(None),
        }
    }

    /// Takes in why an entry cannot be applied.
    pub(crate) fn record_apply_error(&self, error: &StoreError) {
        match error {
            StoreError::NewerLevel { found, .. } => self.record_level(Level(*found)),
            error if error.is_damage() => self.record_damage(format!("an entry cannot be applied: {error}")),
            _ => {}
        }
    }

    /// The log or a snapshot is of this level, which the program does not know.
    pub(crate) fn record_level(&self, level: Level) {
        // The first is the one that is told.
        let _ = self.unsupported_level.set(level);
    }

    /// Why this member cannot go on, if it is for its program's level.
    pub(crate) fn level_error(&self) -> Option<StoreError> {
        let supported = self.max_level.0;
        self.unsupported_level
            .get()
            .map(|found| StoreError::NewerLevel { found: found.0, supported })
    }

    /// The first finding is the one that is told.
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
